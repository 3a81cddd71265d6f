package dockerapi_test

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// advertised is the newest API version that the test server advertises.
var advertised = apiversion.Version{Major: 1, Minor: 41}

// routes is a router for tests.
type routes []dockerapi.Route

func (r routes) Routes() []dockerapi.Route { return r }

func route(method, path string, h dockerapi.Handler) dockerapi.Route {
	return dockerapi.Route{Method: method, Path: path, Handler: h}
}

func options() dockerapi.Options {
	return dockerapi.Options{
		Logger: slog.New(slog.DiscardHandler), Server: "skep/1 (linux)",
		APIVersion: func() apiversion.Version { return advertised },
	}
}

// harness is an API server on loopback.
type harness struct {
	t      *testing.T
	addr   string
	server *dockerapi.Server
	stop   func() // blocks until Serve has returned
}

// open serves routes until the test ends.
func open(t *testing.T, all ...dockerapi.Route) *harness {
	t.Helper()
	return openHandler(t, dockerapi.NewHandler(options(), routes(all)))
}

func openHandler(t *testing.T, h http.Handler) *harness {
	t.Helper()
	return openServer(t, dockerapi.NewServer(h, slog.New(slog.DiscardHandler)))
}

func openServer(t *testing.T, s *dockerapi.Server) *harness {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := &harness{t: t, addr: l.Addr().String(), server: s}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := d.server.Serve(ctx, l); err != nil {
			t.Error(err)
		}
	}()
	d.stop = func() {
		cancel()
		<-done
	}
	t.Cleanup(d.stop)
	return d
}

// dial opens a connection to the server for tests that write HTTP by hand. It is closed
// when the test ends.
func (d *harness) dial() *net.TCPConn {
	d.t.Helper()
	conn, err := net.Dial("tcp", d.addr)
	if err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
	return conn.(*net.TCPConn)
}

// do sends a request on a new connection. It does not follow redirects.
func (d *harness) do(r *http.Request) *http.Response {
	d.t.Helper()
	transport := &http.Transport{DisableKeepAlives: true, DisableCompression: true}
	r.URL.Scheme, r.URL.Host, r.RequestURI = "http", d.addr, ""
	resp, err := transport.RoundTrip(r)
	if err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { resp.Body.Close() })
	return resp
}

// get sends a request and reads the whole response.
func (d *harness) get(method, path string) (*http.Response, string) {
	d.t.Helper()
	resp := d.do(httptest.NewRequest(method, path, http.NoBody))
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		d.t.Fatal(err)
	}
	return resp, string(body)
}

// newEngine returns an engine whose requests are handled by h. Its event loop does not
// run: forwarding needs only its connection.
func newEngine(t *testing.T, h http.HandlerFunc) *engine.Engine {
	t.Helper()
	server := httptest.NewUnstartedServer(h)
	// Tests panic in handlers to break a connection; do not log that.
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)
	server.Start()
	e, err := engine.New(engine.Config{Address: server.Listener.Addr().String(), Observer: noObserver{}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		e.Run(ctx) // returns at once and closes the connections
	})
	return e
}

type noObserver struct{}

func (noObserver) EngineState(*engine.Engine, engine.State, engine.State, error) {}
func (noObserver) EngineContainers(_ *engine.Engine, _, _ []*engine.Container)   {}
func (noObserver) EngineObjects(*engine.Engine)                                  {}
func (noObserver) EngineEvent(*engine.Engine, engine.Event)                      {}

// forward returns a handler that forwards to e under the requested path.
func forward(e *engine.Engine, o dockerapi.ForwardOptions) dockerapi.Handler {
	return func(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
		return dockerapi.Forward(w, r, e, r.URL.Path, o)
	}
}

func upgrade(e *engine.Engine) dockerapi.Handler {
	return func(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
		return dockerapi.Upgrade(w, r, e, r.URL.Path, dockerapi.ForwardOptions{})
	}
}
