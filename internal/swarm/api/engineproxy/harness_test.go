package engineproxy_test

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/engineproxy"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// testTimeout is how long a test waits for an expected event. It only detects hangs, not
// slowness.
const testTimeout = time.Minute

// testProxy is a Proxy with a fake engine and, if a test needs them, with all engines of a
// swarm.
type testProxy struct {
	t    *testing.T
	node *swarmtest.Node
	f    *engineproxy.Proxy
	addr string // of the proxy, as host:port
	stop func() // blocks until the proxy has stopped
}

func open(t *testing.T, engine http.HandlerFunc, all ...engineproxy.SwarmEngine) *testProxy {
	t.Helper()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		w.Header().Set("Server", "Docker/20.10.24 (linux)")
		engine(w, r)
	}))
	// Tests panic in handlers to break a connection; do not log that.
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	server.Start()
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return openProxy(t, "tcp://"+server.Listener.Addr().String(), all...)
}

func openProxy(t *testing.T, engine string, all ...engineproxy.SwarmEngine) *testProxy {
	t.Helper()
	cfg := engineproxy.Config{Engine: engine}
	if len(all) > 0 {
		cfg.SwarmEngine = all[0]
	}
	return openConfig(t, cfg)
}

func openConfig(t *testing.T, cfg engineproxy.Config) *testProxy {
	t.Helper()
	s := &testProxy{t: t, node: swarmtest.New(t)}
	cfg.Node, cfg.Options = s.node, dockerapi.Options{Server: "skep", CutExecs: cfg.Options.CutExecs}
	f, err := engineproxy.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	s.f = f
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s.addr = l.Addr().String()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{}, 2)
	go func() {
		if err := dockerapi.NewServer(f, slog.New(slog.DiscardHandler)).Serve(ctx, l); err != nil {
			t.Error(err)
		}
		done <- struct{}{}
	}()
	go func() {
		if err := f.Run(ctx); err != nil {
			t.Error(err)
		}
		done <- struct{}{}
	}()
	s.stop = sync.OnceFunc(func() {
		cancel()
		<-done
		<-done
	})
	t.Cleanup(s.stop)
	return s
}

// initSwarm creates a swarm with this node as its only manager.
func (s *testProxy) initSwarm() {
	s.t.Helper()
	if status, answer := s.call("POST", "/swarm/init", "{}"); status != 200 {
		s.t.Fatal(answer)
	}
}

// do sends a request on a new connection.
func (s *testProxy) do(method, path string, body io.Reader) *http.Response {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+s.addr+path, body)
	if err != nil {
		s.t.Fatal(err)
	}
	if body != nil {
		r.Header.Set("Content-Type", "application/json")
	}
	resp, err := (&http.Transport{DisableKeepAlives: true, DisableCompression: true}).RoundTrip(r)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { resp.Body.Close() })
	return resp
}

// call sends a request and reads the whole response.
func (s *testProxy) call(method, path, body string) (int, string) {
	s.t.Helper()
	var sent io.Reader
	if body != "" {
		sent = strings.NewReader(body)
	}
	resp := s.do(method, path, sent)
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// dial opens a connection for tests that write HTTP by hand.
func (s *testProxy) dial(request string) (*net.TCPConn, *bufio.Reader) {
	s.t.Helper()
	conn, err := net.Dial("tcp", s.addr)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(testTimeout))
	if _, err := io.WriteString(conn, request); err != nil {
		s.t.Fatal(err)
	}
	return conn.(*net.TCPConn), bufio.NewReader(conn)
}
