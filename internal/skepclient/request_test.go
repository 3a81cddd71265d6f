package skepclient_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/docker/dockerhost"
	"github.com/skep/skep/internal/skepclient"
)

func clientWith(t *testing.T, options ...client.Opt) *skepclient.Client {
	t.Helper()
	docker, err := client.New(options...)
	if err != nil {
		t.Fatal(err)
	}
	c := skepclient.New(docker)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func clientOfHandler(t *testing.T, h http.HandlerFunc) *skepclient.Client {
	t.Helper()
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return clientWith(t, client.WithHost("tcp://"+server.Listener.Addr().String()))
}

// errorsOfEachKind returns the errors of a read, a write and a stream.
func errorsOfEachKind(ctx context.Context, c *skepclient.Client) map[string]error {
	_, read := c.Volume(ctx, "db")
	_, stream := c.Logs(ctx, skepclient.LogsOptions{})
	return map[string]error{"read": read, "write": c.CancelMove(ctx, "db"), "stream": stream}
}

func TestRefusals_areTheSameForAllRequests(t *testing.T) {
	for _, want := range []struct {
		status     int
		body, text string
		kind       error
		isFinal    bool
	}{
		{404, `{"message":"page not found"}`, "not a swarm manager of skep", skepclient.ErrNoRoute, true},
		{404, "<h1>Not Found</h1>", "not a swarm manager of skep", skepclient.ErrNoRoute, true},
		{404, `{"message":"no volume db"}`, "no volume db", errdefs.ErrNotFound, true},
		{403, `{"message":"ask an admin"}`, "ask an admin", errdefs.ErrPermissionDenied, true},
		{503, `{"message":"no leader"}`, "no leader", errdefs.ErrUnavailable, false},
		{503, "no backend", "no backend", errdefs.ErrUnavailable, false},
	} {
		c := clientOfHandler(t, func(w http.ResponseWriter, _ *http.Request) {
			if strings.HasPrefix(want.body, "{") {
				w.Header().Set("Content-Type", "application/json")
			}
			w.WriteHeader(want.status)
			fmt.Fprint(w, want.body)
		})
		for kind, err := range errorsOfEachKind(t.Context(), c) {
			if !errors.Is(err, want.kind) || !strings.Contains(err.Error(), want.text) || skepclient.IsFinal(err) != want.isFinal {
				t.Errorf("a %s returns %v, want %+v", kind, err, want)
			}
		}
	}
}

func TestMissingSocket_isNamedByAllRequests(t *testing.T) {
	host := "unix://" + filepath.Join(t.TempDir(), "s")
	for kind, err := range errorsOfEachKind(t.Context(), clientWith(t, client.WithHost(host))) {
		if text := fmt.Sprint(err); !strings.HasPrefix(text, host+" does not answer") || strings.Contains(text, "http://") {
			t.Errorf("a %s returns %v", kind, err)
		}
	}
}

func TestRequest_endsIfTheServerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := func(context.Context, string, string) (net.Conn, error) {
			ours, theirs := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, theirs) }()
			return ours, nil
		}
		c := clientWith(t, client.WithHost("unix:///pipe"), client.WithDialContext(dial))
		if _, err := c.Users(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

func TestVolume_sendsAnyPathAsItsName(t *testing.T) {
	const name = "/srv/50% of what?#"
	c := clientOfHandler(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"Name":%q}`, strings.TrimPrefix(r.URL.Path, "/skep/volumes/"))
	})
	if v, err := c.Volume(t.Context(), name); err != nil || v.Name != name {
		t.Errorf("the server has got %q: %v", v.Name, err)
	}
}

func TestRequests_haveThePathAndTheHeadersOfAProxy(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, r.Header.Get("X-Key")+" "+r.URL.Path, http.StatusConflict)
	}))
	defer proxy.Close()
	c, err := skepclient.Connect(&dockerhost.Endpoint{
		Host: "tcp://" + proxy.Listener.Addr().String() + "/docker", Headers: map[string]string{"X-Key": "k"},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for kind, err := range errorsOfEachKind(t.Context(), c) {
		if !strings.HasPrefix(fmt.Sprint(err), "k /docker/skep/") {
			t.Errorf("a %s has arrived as %v", kind, err)
		}
	}
}
