//go:build linux

package clients

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// shown is the number of bytes that a recorder keeps of each body.
const shown = 400

// recorder is a proxy that records requests and responses.
type recorder struct {
	host string // address of the proxy

	mu        sync.Mutex // guards exchanges
	exchanges []*exchange
}

// exchange is a request with its response, as far as they were transferred.
type exchange struct {
	line      string
	status    int
	ask, said head
}

// record starts a recorder in front of host, a unix socket. It ends with the
// test.
func record(t *testing.T, host string) *recorder {
	t.Helper()
	socket := strings.TrimPrefix(host, "unix://")
	r := &recorder{host: "unix://" + filepath.Join(filepath.Dir(socket), rand.Text()[:6]+".sock")}
	listener, err := net.Listen("unix", strings.TrimPrefix(r.host, "unix://"))
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	proxy := &httputil.ReverseProxy{
		Transport:     transport,
		FlushInterval: -1,
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL.Scheme, p.Out.URL.Host = "http", "docker"
		},
		ModifyResponse: func(res *http.Response) error {
			e := res.Request.Context().Value(r).(*exchange)
			r.mu.Lock()
			e.status = res.StatusCode
			r.mu.Unlock()
			if res.StatusCode != http.StatusSwitchingProtocols {
				res.Body = readCloser{io.TeeReader(res.Body, &e.said), res.Body}
			}
			return nil
		},
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		e := &exchange{line: req.Method + " " + req.URL.String()}
		r.mu.Lock()
		r.exchanges = append(r.exchanges, e)
		r.mu.Unlock()
		if req.Body != http.NoBody {
			req.Body = readCloser{io.TeeReader(req.Body, &e.ask), req.Body}
		}
		proxy.ServeHTTP(w, req.WithContext(context.WithValue(req.Context(), r, e)))
	})}
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = server.Serve(listener) // ends by Close
	}()
	t.Cleanup(func() {
		_ = server.Close()
		<-served
		transport.CloseIdleConnections()
	})
	return r
}

// reset deletes the recorded exchanges.
func (r *recorder) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.exchanges = nil
}

// String returns the exchanges since reset.
func (r *recorder) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var b strings.Builder
	for _, e := range r.exchanges {
		fmt.Fprintf(&b, "%s\n", e.line)
		if ask := e.ask.String(); ask != "" {
			fmt.Fprintf(&b, "  > %s\n", ask)
		}
		fmt.Fprintf(&b, "  %d %s\n", e.status, e.said.String())
	}
	return b.String()
}

// head keeps the first bytes that are written to it.
type head struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

func (h *head) Write(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.buf.Write(p[:min(len(p), shown-h.buf.Len())])
	return len(p), nil
}

func (h *head) String() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.TrimSpace(h.buf.String())
}

type readCloser struct {
	io.Reader
	io.Closer
}
