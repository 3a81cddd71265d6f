package userapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/scope"
	"github.com/skep/skep/internal/swarm/api/engineproxy"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func deployer() *access.User {
	return &access.User{Name: "ci", Role: access.Deployer, Stacks: []string{"shop"}, Networks: []string{"proxy"}}
}

func viewer() *access.User {
	return &access.User{Name: "ann", Role: access.Viewer, Stacks: []string{"shop"}}
}

// manager is the API of a manager with a real store and fake engines. It implements the interfaces of both.
type manager struct {
	t      *testing.T
	node   *swarmtest.Node
	proxy  *engineproxy.Proxy
	engine *httptest.Server

	containers map[string]*swarmv1.Task // by name and by ID, which is "id-" and the name
	volumes    []scope.Volume
	answers    map[string]string // of the engines, by path
	holdEvents bool              // the engines' events are a stream without an end

	mu    sync.Mutex
	asked []string // the requests that engines have got, with their bodies; guarded by mu
}

func newManager(t *testing.T) *manager {
	t.Helper()
	m := &manager{t: t, node: swarmtest.New(t), containers: map[string]*swarmv1.Task{}, answers: map[string]string{}}
	m.engine = httptest.NewServer(m)
	t.Cleanup(m.engine.Close)
	var err error
	m.proxy, err = engineproxy.New(engineproxy.Config{
		Engine: "tcp://" + m.engine.Listener.Addr().String(), Node: m.node, SwarmEngine: m, UserEngines: m,
	})
	if err != nil {
		t.Fatal(err)
	}
	m.must(nil, "POST /swarm/init", "{}")
	var running sync.WaitGroup
	running.Go(func() { _ = m.proxy.Run(t.Context()) })
	t.Cleanup(running.Wait)
	<-m.node.Watched
	return m
}

// ServeHTTP is the API of the engines.
func (m *manager) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, path, _ := apiversion.CutPath(r.URL.Path)
	body, _ := io.ReadAll(r.Body)
	m.mu.Lock()
	m.asked = append(m.asked, strings.TrimSpace(r.Method+" "+path+" "+string(body)))
	m.mu.Unlock()
	if path == "/events" && m.holdEvents {
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
		return
	}
	answer, ok := m.answers[path]
	if !ok {
		w.WriteHeader(http.StatusNotFound)
	}
	_, _ = io.WriteString(w, answer)
}

// takeAsked returns the requests that engines have got since the last call.
func (m *manager) takeAsked() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	asked := strings.Join(m.asked, "\n")
	m.asked = nil
	return asked
}

func (*manager) Ready(context.Context)          {}
func (*manager) APIVersion() apiversion.Version { return apiversion.Max }
func (*manager) Warnings() []string             { return []string{"about bank_db"} }
func (m *manager) EngineVolumes(context.Context) []scope.Volume {
	return append([]scope.Volume{}, m.volumes...)
}

func (m *manager) ServiceLabels(id string) (map[string]string, bool) {
	s := m.node.Store.View().Services.Get(id)
	return s.GetSpec().GetAnnotations().GetLabels(), s != nil
}

// Task takes the name of a container for the ID of its task.
func (m *manager) Task(id string) *swarmv1.Task { return m.containers[id] }

func (m *manager) ContainerTask(_ context.Context, ref string) (string, *swarmv1.Task, error) {
	name := strings.TrimPrefix(ref, "id-")
	task, ok := m.containers[name]
	if !ok {
		return "", nil, errdefs.ErrNotFound
	}
	return "id-" + name, task, nil
}

// call sends a request such as "GET /info" as a user, or as an admin if that is nil.
func (m *manager) call(u *access.User, request, body string) (int, string) {
	method, target, _ := strings.Cut(request, " ")
	r := httptest.NewRequestWithContext(access.WithUser(m.t.Context(), u), method, target, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	m.proxy.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func (m *manager) must(u *access.User, request, body string) string {
	m.t.Helper()
	status, answer := m.call(u, request, body)
	if status >= http.StatusMultipleChoices {
		m.t.Fatalf("%s: %d %s", request, status, answer)
	}
	return answer
}

// refused checks that a request fails with a status and a text, and changes nothing in the store.
func (m *manager) refused(u *access.User, request, body string, status int, text string) {
	m.t.Helper()
	before := m.node.Store.View().Version()
	if got, answer := m.call(u, request, body); got != status || !strings.Contains(answer, text) {
		m.t.Errorf("%s: got %d %s, want %d with %q", request, got, answer, status, text)
	}
	if m.node.Store.View().Version() != before {
		m.t.Errorf("%s has changed the store", request)
	}
}

// create creates an object of a kind such as "services" as an admin, and returns its ID.
func (m *manager) create(kind, body string) string {
	m.t.Helper()
	var made struct{ ID string }
	if err := json.Unmarshal([]byte(m.must(nil, "POST /"+kind+"/create", body)), &made); err != nil {
		m.t.Fatal(err)
	}
	return made.ID
}

// update returns the request that updates the current version of an object.
func (m *manager) update(kind, ref string) string {
	m.t.Helper()
	var found struct{ Version struct{ Index int } }
	if err := json.Unmarshal([]byte(m.must(nil, "GET /"+kind+"/"+ref, "")), &found); err != nil {
		m.t.Fatal(err)
	}
	return fmt.Sprintf("POST /%s/%s/update?version=%d", kind, ref, found.Version.Index)
}

// run gives a service a task with a container of the service's name.
func (m *manager) run(name string) *swarmv1.Task {
	m.t.Helper()
	view := m.node.Store.View()
	task := tasks.New(view.Cluster(), view.Services.ByName(name), 1, "", time.Now())
	if err := m.node.Store.Update(m.t.Context(), func(tx *store.Tx) error { return tx.Create(task) }); err != nil {
		m.t.Fatal(err)
	}
	m.containers[name] = task
	return task
}

// object returns the JSON of a spec with a name such as shop_web, the label of that stack, and more fields.
func object(name, more string) string {
	stack, _, _ := strings.Cut(name, "_")
	return fmt.Sprintf(`{"Name":%q,"Labels":{%q:%q},%s}`, name, swarmv1.LabelStack, stack, more)
}

// service returns the JSON of a service, with more fields of its container.
func service(name string, more ...string) string {
	fields := strings.Join(append([]string{`"Image":"busybox"`}, more...), ",")
	return object(name, `"TaskTemplate":{"ContainerSpec":{`+fields+`}}`)
}

const bindMount = `"Mounts":[{"Type":"bind","Source":"/","Target":"/host"}]`
