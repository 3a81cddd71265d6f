package dockerapi_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/heartbeat"
)

type dialFunc = func(context.Context) (net.Conn, error)

// serveOne serves one connection at a time on a unix socket, with TLS unless config is nil.
func serveOne(t *testing.T, config *tls.Config, h dockerapi.Handler) (dial dialFunc, stop func()) {
	path := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	dial = func(context.Context) (net.Conn, error) { return net.Dial("unix", path) }
	if config != nil {
		l = tls.NewListener(l, config)
		dial = func(context.Context) (net.Conn, error) { return tls.Dial("unix", path, config) }
	}
	s := dockerapi.NewServer(dockerapi.NewHandler(options(), routes{route("GET", "/x", h)}), slog.New(slog.DiscardHandler))
	s.MaxConnections = 1
	s.Grace = time.Second
	ctx, stop := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(ctx, l) })
	t.Cleanup(serving.Wait)
	return dial, stop
}

// askWithHeartbeats sends a request, and returns all that arrives until the connection ends.
func askWithHeartbeats(t *testing.T, dial dialFunc, wantUpgrade bool) string {
	t.Helper()
	conn, err := heartbeat.Dial(t.Context(), dial)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, upgraded := conn.(*heartbeat.Conn); upgraded != wantUpgrade {
		t.Fatalf("got a %T", conn)
	}
	_ = conn.SetReadDeadline(time.Now().Add(20 * time.Second))
	fmt.Fprint(conn, "GET /x HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
	got, err := io.ReadAll(conn)
	if os.IsTimeout(err) {
		t.Fatal("the connection has not ended")
	}
	return string(got)
}

func TestHeartbeats_keepTheAccount(t *testing.T) {
	dial, _ := serveOne(t, nil, func(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
		fmt.Fprint(w, dockerapi.UserOf(r.Context()))
		return nil
	})
	if got := askWithHeartbeats(t, dial, true); !strings.HasSuffix(got, fmt.Sprint("uid ", os.Getuid())) {
		t.Errorf("got %q", got)
	}
}

func TestHeartbeats_keepTheCertificate(t *testing.T) {
	donor := httptest.NewTLSServer(nil)
	donor.Close()
	config := &tls.Config{Certificates: donor.TLS.Certificates, ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true}
	dial, _ := serveOne(t, config, func(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
		fmt.Fprint(w, r.TLS != nil && r.TLS.PeerCertificates[0].Equal(donor.Certificate()))
		return nil
	})
	if got := askWithHeartbeats(t, dial, true); !strings.HasSuffix(got, "true") {
		t.Errorf("got %q", got)
	}
}

func TestHeartbeats_endWithDisconnect(t *testing.T) {
	dial, _ := serveOne(t, nil, func(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
		dockerapi.Disconnect(r)
		<-r.Context().Done()
		fmt.Fprint(w, "too late")
		return nil
	})
	if got := askWithHeartbeats(t, dial, true); got != "" {
		t.Errorf("got %q", got)
	}
}

func TestHeartbeats_endWithTheServer(t *testing.T) {
	stops := make(chan func(), 1)
	dial, stop := serveOne(t, nil, func(_ http.ResponseWriter, r *http.Request, _ map[string]string) error {
		(<-stops)()
		<-r.Context().Done()
		return nil
	})
	stops <- stop
	askWithHeartbeats(t, dial, true)
}

func TestHeartbeats_countAsConnections(t *testing.T) {
	dial, _ := serveOne(t, nil, echoVersion)
	first, err := heartbeat.Dial(t.Context(), dial)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if second, err := heartbeat.Dial(t.Context(), dial); err == nil {
		_ = second.Close()
		t.Error("the server has accepted a second connection")
	}
}

func TestHeartbeats_areLeftOutWithOtherServers(t *testing.T) {
	for _, connection := range []string{"keep-alive", "close"} {
		other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Connection", connection)
			fmt.Fprint(w, r.URL.Path)
		}))
		t.Cleanup(other.Close)
		dial := func(context.Context) (net.Conn, error) { return net.Dial("tcp", other.Listener.Addr().String()) }
		if got := askWithHeartbeats(t, dial, false); !strings.HasSuffix(got, "\r\n/x") {
			t.Errorf("%s: got %q", connection, got)
		}
	}
}
