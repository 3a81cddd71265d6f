// Package routertest serves routes on loopback and sends requests to them, for the tests
// of dockerapi's subpackages.
package routertest

import (
	"bytes"
	"context"
	"io"
	"log"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/skep/skep/internal/docker/dockerapi"
)

// Harness is an API server that runs until the test ends.
type Harness struct {
	URL    string
	Client *http.Client
	Header http.Header // added to each request

	t *testing.T
}

// Open serves routes. It sets the fields of o that tests do not need.
func Open(t *testing.T, o dockerapi.Options, routers ...dockerapi.Router) *Harness {
	t.Helper()
	o.Logger, o.Server = slog.New(slog.DiscardHandler), "skep"
	server := httptest.NewUnstartedServer(dockerapi.NewHandler(o, routers...))
	var faults faults
	server.Config.ErrorLog = log.New(&faults, "", 0)
	server.Start()
	t.Cleanup(func() {
		server.Close()
		faults.check(t)
	})
	return &Harness{URL: server.URL, Client: server.Client(), t: t}
}

// faults collects a server's log, to detect panics.
type faults struct {
	mu  sync.Mutex
	log bytes.Buffer
}

func (f *faults) Write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log.Write(p)
}

func (f *faults) check(t *testing.T) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if strings.Contains(f.log.String(), "panic serving") {
		t.Errorf("the server's log:\n%s", f.log.String())
	}
}

// Do is Send for a request that must not fail. The caller must close the response's body.
func (d *Harness) Do(ctx context.Context, method, path string, body io.Reader) *http.Response {
	d.t.Helper()
	resp, err := d.Send(ctx, method, path, body)
	if err != nil {
		d.t.Fatal(err)
	}
	return resp
}

// Send sends a request. It can be called from any goroutine.
func (d *Harness) Send(ctx context.Context, method, path string, body io.Reader) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, d.URL+path, body)
	if err != nil {
		return nil, err
	}
	maps.Copy(r.Header, d.Header)
	return d.Client.Do(r)
}

// Call sends a request and returns the response's status and body. It can be called from
// any goroutine.
func (d *Harness) Call(method, path string, body io.Reader) (status int, answer string) {
	d.t.Helper()
	resp, err := d.Send(d.t.Context(), method, path, body)
	if err != nil {
		d.t.Error(err)
		return 0, ""
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		d.t.Error(err)
	}
	return resp.StatusCode, string(text)
}

// Want sends a request and checks the response's status and body.
func (d *Harness) Want(method, path string, body io.Reader, status int, answer string) {
	d.t.Helper()
	gotStatus, got := d.Call(method, path, body)
	if gotStatus != status || strings.TrimSpace(got) != answer {
		d.t.Errorf("%s %s\n got %d %s\nwant %d %s", method, path, gotStatus, strings.TrimSpace(got), status, answer)
	}
}
