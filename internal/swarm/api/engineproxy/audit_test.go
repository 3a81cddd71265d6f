package engineproxy_test

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/audit"
	"github.com/skep/skep/internal/swarm/api/engineproxy"
)

// auditedNode is a node with an audit log.
type auditedNode struct {
	*managedNode
	t    *testing.T
	path string
}

func newAuditedNode(t *testing.T, all engineproxy.SwarmEngine) *auditedNode {
	path := filepath.Join(t.TempDir(), "audit.log")
	log, err := audit.Open(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })
	options := dockerapi.Options{Audit: dockerapi.Audit{Log: log, Via: audit.ViaAPI}}
	return &auditedNode{newManagedNode(t, engineproxy.Config{SwarmEngine: all, Options: options}), t, path}
}

// send sends a request with secrets in its query and headers, and returns the last entry for it, or an empty one.
func (n *auditedNode) send(h http.Handler, method, path, body string) (last audit.Entry) {
	n.t.Helper()
	r := httptest.NewRequest(method, "/v1.41"+path, strings.NewReader(body))
	r.URL.RawQuery += "&buildargs=hunter2"
	r.Header = http.Header{"Content-Type": {"application/json"}, "X-Registry-Auth": {"hunter2"}}
	if err := os.Truncate(n.path, 0); err != nil {
		n.t.Fatal(err)
	}
	h.ServeHTTP(httptest.NewRecorder(), r)
	text, _ := os.ReadFile(n.path)
	if strings.Contains(string(text), "hunter2") {
		n.t.Errorf("the log has a secret: %s", text)
	}
	for line := range strings.Lines(string(text)) {
		if err := json.Unmarshal([]byte(line), &last); err != nil {
			n.t.Fatal(err)
		}
	}
	return last
}

func TestAudit_hasEveryRouteThatIsNoPlainRead(t *testing.T) {
	loggedGets := strings.Fields(`/swarm /swarm/unlockkey
		/containers/x/attach/ws /containers/x/archive /containers/x/export`)
	readingPosts := strings.Fields(`/containers/x/wait /containers/x/resize /exec/x/resize`)
	worker := newAuditedNode(t, nil)
	manager := newAuditedNode(t, fakeAllEngines{func(http.ResponseWriter, *http.Request) {}})
	for _, route := range allRoutes() {
		isRenewal := route.method == "PUT" && route.path == "/skep/stacks/x/queue/x" // a deploy sends it every 2 seconds
		want := !slices.Contains(readingPosts, route.path) && !isRenewal
		if route.method == "GET" || route.method == "HEAD" {
			want = route.method == "GET" && slices.Contains(loggedGets, route.path)
		}
		if route.path == "/events" || route.path == "/skep/watch" {
			continue // these reads never end
		}
		manager.send(manager, "POST", "/swarm/init", "") // a route may have left the swarm
		const body = `{"Data":"hunter2","JoinToken":"hunter2"}`
		for name, e := range map[string]audit.Entry{
			"manager": manager.send(manager, route.method, route.path, body),
			"worker":  worker.send(worker, route.method, route.path, body),
		} {
			if logged := e.Outcome != "" && e.User != "" && e.Object != ""; logged != want {
				t.Errorf("%s, %v: the entry is %+v", name, route, e)
			}
			exists := !strings.HasPrefix(route.path, "/swarm/") && route.method != "PATCH"
			named := strings.HasPrefix(e.Name, "x") || e.Target == "x"
			if want && exists && strings.Contains(route.path, "/x/") && !named {
				t.Errorf("%s, %v: the entry does not name x: %+v", name, route, e)
			}
		}
		e := worker.send(worker.ManagerHandler(engineproxy.None), route.method, route.path, body)
		if e.Outcome != audit.Denied || e.Via != audit.ViaManagers {
			t.Errorf("without access, %v: the entry is %+v", route, e)
		}
	}
}

func TestAudit_hasNameAndIDOfTheSwarmsObjects(t *testing.T) {
	n := newAuditedNode(t, nil)
	n.send(n, "POST", "/swarm/init", "")
	for kind, spec := range map[string]string{
		"service": `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"a","Env":["A=hunter2"]}}}`,
		"secret":  `{"Name":"web","Data":"hunter2A"}`,
		"config":  `{"Name":"web","Data":"hunter2A"}`,
	} {
		created := n.send(n, "POST", "/"+kind+"s/create", spec)
		removed := n.send(n, "DELETE", "/"+kind+"s/"+created.ID, "")
		for _, e := range []audit.Entry{created, removed} {
			if e.Outcome != audit.OK || e.Object != kind || e.Name != "web" || e.ID == "" {
				t.Errorf("%s: the entry is %+v", kind, e)
			}
		}
	}
}

func TestManagerHandler_aloneServesTheDataOfVolumes(t *testing.T) {
	n := newAuditedNode(t, nil)
	serves := func(h http.Handler, method, operation string) bool {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(method, "/skep/volume-data/db/"+operation, nil))
		return w.Code == http.StatusAccepted
	}
	for _, request := range []string{
		"GET usage", "GET inspect", "POST retire", "POST export", "POST stage", "POST install", "POST discard",
	} {
		method, operation, _ := strings.Cut(request, " ")
		got := []bool{
			serves(n, method, operation), serves(n.ManagerHandler(engineproxy.None), method, operation),
			serves(n.ManagerHandler(engineproxy.Read), method, operation),
			serves(n.ManagerHandler(engineproxy.Full), method, operation),
		}
		if want := []bool{false, false, method == "GET" || operation == "retire", true}; !slices.Equal(got, want) {
			t.Errorf("%s for users, and managers with none, read and full: %v", request, got)
		}
	}
	e := n.send(n.ManagerHandler(engineproxy.Full), "POST", "/skep/volume-data/db/export", "")
	if e.Object != "volume" || e.Name != "db" || e.Via != audit.ViaManagers {
		t.Errorf("the entry of an export is %+v", e)
	}
}
