package enginetest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/mux"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/testing/simengine"
)

// Objects that tests add to engines.
type (
	Container = simengine.Container
	Image     = simengine.Image
	Network   = simengine.Network
	Volume    = simengine.Volume
)

// Config describes an Engine.
type Config struct {
	Name   string // default n1
	ID     string // default ID-NAME
	IP     string // if set, the engine's address is IP:2375; otherwise a unix socket
	API    string // default 1.41
	MinAPI string // default 1.24
	OSType string // default linux
	Labels []string
	CPUs   int   // default 4
	Memory int64 // bytes; default 8 GiB
	Quiet  bool  // only Emit and EmitRaw send events
}

// Engine is a simulated engine on an in-memory network. Its methods are safe for concurrent use.
type Engine struct {
	*simengine.Engine
	address string
	net     *memNet
	archive *mux.Router // routes that package simengine does not support

	mu       sync.Mutex
	hooks    []*mux.Router // latest first; guarded by mu, like all fields below
	requests []string      // in order of arrival
	frozen   chan struct{} // closed by Thaw; nil unless frozen
}

// Start runs an engine until the end of the test.
func Start(t testing.TB, cfg Config) *Engine {
	t.Helper()
	cfg.Name = cmp.Or(cfg.Name, "n1")
	e := &Engine{
		Engine: simengine.New(simengine.Config{
			Name: cfg.Name, ID: cmp.Or(cfg.ID, "ID-"+cfg.Name), API: cmp.Or(cfg.API, "1.41"), MinAPI: cfg.MinAPI, OSType: cfg.OSType,
			Labels: cfg.Labels, CPUs: cmp.Or(cfg.CPUs, 4), Memory: cmp.Or(cfg.Memory, 8<<30), Empty: true, Quiet: cfg.Quiet,
		}),
		address: "unix:///run/" + cfg.Name + ".sock", net: newMemNet(),
	}
	if cfg.IP != "" {
		e.address = cfg.IP + ":2375"
	}
	e.archive = e.archiveRoutes()
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		simengine.Serve(ctx, e, e.net)
	}()
	t.Cleanup(func() {
		e.Thaw()
		stop()
		e.net.Cut(true)
		<-done
	})
	return e
}

// StartMany runs n engines named n1, n2 and so on, each with its own IP.
func StartMany(t testing.TB, n int) []*Engine {
	t.Helper()
	engines := make([]*Engine, n)
	for i := range engines {
		engines[i] = Start(t, Config{Name: fmt.Sprintf("n%d", i+1), IP: fmt.Sprintf("10.77.%d.%d", i/250, i%250+1)})
	}
	return engines
}

// Address returns the engine's address in a cluster.
func (e *Engine) Address() string { return e.address }

// Dial returns a dial function that connects to these engines by address.
func Dial(engines ...*Engine) func(ctx context.Context, network, target string) (net.Conn, error) {
	return func(ctx context.Context, network, target string) (net.Conn, error) {
		for _, e := range engines {
			if strings.TrimPrefix(e.address, "unix://") == target {
				return e.Dial(ctx, network, target)
			}
		}
		return nil, fmt.Errorf("no engine at %s", target)
	}
}

// Dial connects to the engine, ignoring the target.
func (e *Engine) Dial(ctx context.Context, network, target string) (net.Conn, error) {
	return e.net.Dial(ctx, network, target)
}

// Dials returns the number of connection attempts.
func (e *Engine) Dials() int { return e.net.Dials() }

// Handle makes h handle requests with this method and path (a gorilla/mux pattern without a version)
// instead of the engine. The latest call for a path wins. A nil h restores the engine's own handler.
func (e *Engine) Handle(method, path string, h http.HandlerFunc) {
	if h == nil {
		h = e.Answer
	}
	r := mux.NewRouter()
	r.Methods(method).Path(path).Handler(h)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.hooks = append([]*mux.Router{r}, e.hooks...)
}

// Fail makes requests with this method and path fail with a status and a message.
func (e *Engine) Fail(method, path string, status int, message string) {
	e.Handle(method, path, func(w http.ResponseWriter, _ *http.Request) {
		answer(w, status, map[string]string{"message": message})
	})
}

// HangUp makes the engine close the connection of requests with this method and path.
func (e *Engine) HangUp(method, path string) {
	e.Handle(method, path, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
}

// Delay delays responses to this method and path: they contain the state at the time of the request.
func (e *Engine) Delay(method, path string, d time.Duration) {
	e.Handle(method, path, func(w http.ResponseWriter, r *http.Request) {
		late := httptest.NewRecorder()
		e.Answer(late, r)
		select {
		case <-time.After(d):
			w.WriteHeader(late.Code)
			_, _ = w.Write(late.Body.Bytes())
		case <-r.Context().Done():
		}
	})
}

// Say overrides fields of the engine's response for path, which must be an object.
func (e *Engine) Say(path string, members map[string]any) {
	e.Handle("GET", path, func(w http.ResponseWriter, r *http.Request) {
		own, said := httptest.NewRecorder(), map[string]any{}
		e.Answer(own, r)
		_ = json.Unmarshal(own.Body.Bytes(), &said)
		maps.Copy(said, members)
		answer(w, own.Code, said)
	})
}

// Down makes the engine unreachable until Up: its connections break and new ones are refused. It
// keeps its state.
func (e *Engine) Down() { e.net.Cut(true) }

// Up ends Down, and removes all handlers set by Handle.
func (e *Engine) Up() {
	e.mu.Lock()
	e.hooks = nil
	e.mu.Unlock()
	e.net.Accepts()
}

// Cut breaks the engine's connections; new ones are accepted.
func (e *Engine) Cut() { e.net.Cut(false) }

// Freeze makes the engine accept requests without responding, until Thaw.
func (e *Engine) Freeze() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.frozen == nil {
		e.frozen = make(chan struct{})
	}
}

// Thaw ends Freeze.
func (e *Engine) Thaw() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.frozen != nil {
		close(e.frozen)
		e.frozen = nil
	}
}

// ForgetRequests clears the list that Requests returns.
func (e *Engine) ForgetRequests() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.requests = nil
}

// Requests returns the received requests that start with prefix, as "METHOD /path?query". They have
// no version unless prefix has one.
func (e *Engine) Requests(prefix string) []string {
	plain := withoutVersion(prefix) == prefix
	e.mu.Lock()
	defer e.mu.Unlock()
	var out []string
	for _, r := range e.requests {
		if plain {
			r = withoutVersion(r)
		}
		if strings.HasPrefix(r, prefix) {
			out = append(out, r)
		}
	}
	return out
}

func withoutVersion(request string) string {
	method, path, _ := strings.Cut(request, " ")
	if _, rest, ok := apiversion.CutPath(path); ok {
		return method + " " + rest
	}
	return request
}

// ServeHTTP handles a request with the test's handler, or with the engine's.
func (e *Engine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	e.mu.Lock()
	e.requests = append(e.requests, r.Method+" "+r.URL.RequestURI())
	frozen, hooks := e.frozen, slices.Clone(e.hooks)
	e.mu.Unlock()
	if frozen != nil {
		select {
		case <-frozen:
		case <-r.Context().Done():
			return
		}
	}
	if !serve(w, r, hooks...) {
		e.Answer(w, r)
	}
}

// Answer handles a request with the engine's own handler.
func (e *Engine) Answer(w http.ResponseWriter, r *http.Request) {
	if !serve(w, r, e.archive) {
		e.Engine.ServeHTTP(w, r)
	}
}

// serve uses the first router that matches the request, if any.
func serve(w http.ResponseWriter, r *http.Request, routers ...*mux.Router) bool {
	if _, path, ok := apiversion.CutPath(r.URL.Path); ok {
		plain, url := *r, *r.URL
		url.Path, plain.URL = path, &url
		r = &plain
	}
	for _, router := range routers {
		if router.Match(r, &mux.RouteMatch{}) {
			router.ServeHTTP(w, r)
			return true
		}
	}
	return false
}
