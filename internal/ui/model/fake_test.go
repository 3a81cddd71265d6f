package model_test

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/testing/leaktest"
	"github.com/skep/skep/internal/ui/model"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// testTimeout is how long tests wait for a view. It only detects hangs.
const testTimeout = time.Minute

// fakeAPI is a Docker API with what a test puts into it.
type fakeAPI struct {
	t      testing.TB
	socket string
	server *httptest.Server

	mu         sync.Mutex
	header     string // of the server
	info       system.Info
	nodes      []swarm.Node
	services   []swarm.Service
	tasks      []swarm.Task
	secrets    []swarm.Secret
	configs    []swarm.Config
	containers []container.Summary
	networks   []network.Summary
	volumes    []volume.Volume
	statuses   []volumestatus.Volume // nil if there is no route for them
	engines    http.HandlerFunc      // serves /skep/engines; nil if there is no such route
	requests   map[string]int
	events     chan events.Message
	watch      chan string // lines of /skep/watch; nil if there is no such route

	swarm http.Handler // real routes of a swarm; nil without
}

// newFakeAPI starts an API, which stops when the test ends.
func newFakeAPI(t testing.TB) *fakeAPI {
	t.Helper()
	f := &fakeAPI{
		t: t, socket: filepath.Join(t.TempDir(), "docker.sock"), header: "Docker/29.0.0 (linux)",
		requests: map[string]int{}, events: make(chan events.Message),
		info: system.Info{ID: "engine", Name: "n1", NCPU: 4, MemTotal: 8 << 30, ServerVersion: "29.0.0", OSType: "linux", Architecture: "x86_64"},
	}
	f.start()
	t.Cleanup(func() { f.stop() })
	return f
}

// manage makes the API that of a manager.
func (f *fakeAPI) manage() {
	f.set(func() {
		f.info.Swarm = swarm.Info{NodeID: "node1", LocalNodeState: swarm.LocalNodeStateActive, ControlAvailable: true, Nodes: 2, Cluster: &swarm.ClusterInfo{ID: "cluster"}}
	})
}

func (f *fakeAPI) start() {
	f.t.Helper()
	listener, err := net.Listen("unix", f.socket)
	if err != nil {
		f.t.Fatal(err)
	}
	f.server = &httptest.Server{Listener: listener, Config: &http.Server{Handler: f}}
	f.server.Start()
}

func (f *fakeAPI) stop() {
	f.server.CloseClientConnections()
	f.server.Close()
}

// set changes what the API lists.
func (f *fakeAPI) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fakeAPI) count(path string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.requests[path]
}

// send sends an event to the client.
func (f *fakeAPI) send(ev events.Message) {
	f.t.Helper()
	ev.TimeNano = time.Now().UnixNano()
	select {
	case f.events <- ev:
	case <-time.After(testTimeout):
		f.t.Fatal("the events are not read")
	}
}

var apiVersion = regexp.MustCompile(`^/v1\.\d+`)

func (f *fakeAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := apiVersion.ReplaceAllString(r.URL.Path, "")
	f.mu.Lock()
	f.requests[path]++
	w.Header().Set("Server", f.header)
	w.Header().Set("Api-Version", "1.51")
	watch, routes, engines := f.watch, f.swarm, f.engines
	answers := map[string]func() any{
		"/_ping": func() any { return "OK" }, "/info": func() any { return f.info }, "/nodes": func() any { return f.nodes },
		"/services": func() any { return f.services }, "/tasks": func() any { return f.chosenTasks(r) },
		"/secrets": func() any { return f.secrets }, "/configs": func() any { return f.configs },
		"/containers/json": func() any { return f.chosenContainers(r) }, "/networks": func() any { return f.networks },
		"/volumes": func() any { return map[string]any{"Volumes": f.volumes} },
	}
	if watch != nil || routes != nil {
		answers[access.SelfPath] = func() any { return nil } // the socket has no user
	}
	if f.statuses != nil {
		answers[volumestatus.Path] = func() any { return f.statuses }
		answers[snapshot.Path] = func() any { return snapshot.Overview{Stacks: map[string]snapshot.Status{"shop": {ID: "a"}}} }
	}
	var body []byte
	var err error
	if answer := answers[path]; answer != nil {
		body, err = json.Marshal(answer())
	}
	f.mu.Unlock()
	switch {
	case err != nil:
		f.t.Error(err)
	case path == "/events":
		stream(w, r, f.events)
	case path == "/skep/watch" && routes != nil:
		routes.ServeHTTP(w, r)
	case path == "/skep/watch" && watch != nil:
		stream(w, r, watch)
	case path == "/skep/engines" && engines != nil:
		engines(w, r)
	case answers[path] == nil:
		w.WriteHeader(http.StatusNotFound)
	default:
		_, _ = w.Write(body)
	}
}

// stream sends lines until the client disconnects.
func stream[T any](w http.ResponseWriter, r *http.Request, from <-chan T) {
	flush := http.NewResponseController(w).Flush
	_ = flush()
	for {
		select {
		case next := <-from:
			if line, ok := any(next).(string); ok {
				_, _ = w.Write([]byte(line + "\n"))
			} else {
				_ = json.NewEncoder(w).Encode(next)
			}
			_ = flush()
		case <-r.Context().Done():
			return
		}
	}
}

// filter returns the values of a filter, or nil.
func filter(r *http.Request, key string) map[string]bool {
	var all map[string]map[string]bool
	_ = json.Unmarshal([]byte(r.URL.Query().Get("filters")), &all)
	return all[key]
}

func (f *fakeAPI) chosenTasks(r *http.Request) []swarm.Task {
	out, services := []swarm.Task{}, filter(r, "service")
	for _, t := range f.tasks {
		if services == nil || services[t.ServiceID] {
			out = append(out, t)
		}
	}
	return out
}

func (f *fakeAPI) chosenContainers(r *http.Request) []container.Summary {
	out, ids := []container.Summary{}, filter(r, "id")
	for _, c := range f.containers {
		if ids == nil || ids[c.ID] {
			out = append(out, c)
		}
	}
	return out
}

// follow returns a model of the API that runs until the test ends.
func (f *fakeAPI) follow() *model.Model {
	f.t.Helper()
	m, wait := f.run(f.t.Context())
	f.t.Cleanup(wait)
	return m
}

// run returns a model of the API that runs until ctx is done. The caller must then call wait.
func (f *fakeAPI) run(ctx context.Context) (m *model.Model, wait func()) {
	f.t.Helper()
	api, err := client.New(client.WithHost("unix://" + f.socket))
	if err != nil {
		f.t.Fatal(err)
	}
	m = model.New(skepclient.New(api), nil)
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()
	return m, func() {
		if err := <-done; err != nil {
			f.t.Error(err)
		}
		_ = api.Close()
	}
}

// await returns the first view for which ok is true.
func await(t testing.TB, feed model.Feed, ok func(*model.View) bool) *model.View {
	t.Helper()
	late := time.After(testTimeout)
	for {
		changed := feed.Changed()
		view := feed.View()
		if ok(view) {
			return view
		}
		select {
		case <-changed:
		case <-late:
			text, _ := json.MarshalIndent(struct {
				Problem    string
				Containers any
				Events     any
			}{view.Problem, view.Containers, view.Events}, "", " ")
			t.Fatalf("no such view; the last one is number %d: %s", view.Version, text)
		}
	}
}
