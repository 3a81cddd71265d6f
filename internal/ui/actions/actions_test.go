package actions

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/ui/model"
)

// testView is two nodes with a service web on both and a service db on n2 alone.
func testView() *model.View {
	web := &model.Service{ID: "web1", Name: "web", Desired: 3, Running: 3}
	db := &model.Service{ID: "db1", Name: "db", Desired: 1, Running: 1}
	task := func(id string, s *model.Service, desired string) *model.Task {
		return &model.Task{ID: id, Name: s.Name + "." + id, Service: s, State: "running", Desired: desired}
	}
	n1 := &model.Node{ID: "node1", Name: "n1", Manager: true, State: "ready", Availability: "active", CPUs: 4, ReservedCPUs: 1, Memory: 4 << 30,
		Tasks: []*model.Task{task("1", web, "running"), task("2", web, "running")}}
	n2 := &model.Node{ID: "node2", Name: "n2", State: "ready", Availability: "active", CPUs: 2, ReservedCPUs: 1, Memory: 4 << 30,
		Tasks: []*model.Task{task("3", web, "running"), task("4", db, "running"), task("5", db, "shutdown")}}
	return &model.View{
		Nodes: []*model.Node{n1, n2}, Services: []*model.Service{db, web},
		Networks:   []*model.Network{{ID: "net1", Name: "front", UsedBy: []string{"web"}}, {ID: "net2", Name: "<b>old</b>"}},
		Secrets:    []*model.Secret{{ID: "sec1", Name: "key", UsedBy: []string{"db", "web"}}},
		Containers: []*model.Container{{ID: "c1", Name: "tool", Node: "n2", State: "running"}},
	}
}

func replicated(id, name string, replicas uint64) swarm.Service {
	s := swarm.Service{ID: id, Spec: swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: name},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: name + ":1@sha256:0123456789abcdef"}},
		Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &replicas}},
	}}
	s.Version.Index = 42
	return s
}

func objects() map[string]any {
	web, db := replicated("web1", "web", 3), replicated("db1", "db", 1)
	web.Spec.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{NanoCPUs: 5e8}}
	web.Spec.UpdateConfig = &swarm.UpdateConfig{Parallelism: 2, Order: swarm.UpdateOrderStartFirst}
	web.Spec.TaskTemplate.ContainerSpec.Env = []string{"KEEP=1", "PASSWORD=new-secret"}
	previous := replicated("web1", "web", 2).Spec
	previous.TaskTemplate.ContainerSpec.Image = "web:0"
	previous.TaskTemplate.ContainerSpec.Env = []string{"KEEP=1", "PASSWORD=old-secret", "DEBUG=1"}
	web.PreviousSpec = &previous
	db.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname == n2"}}
	db.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}
	node := func(id, name string, role swarm.NodeRole) swarm.Node {
		n := swarm.Node{ID: id, Spec: swarm.NodeSpec{Role: role, Availability: swarm.NodeAvailabilityActive}, Description: swarm.NodeDescription{Hostname: name}}
		n.Version.Index = 7
		n.Status.State = swarm.NodeStateReady
		if role == swarm.NodeRoleManager {
			n.ManagerStatus = &swarm.ManagerStatus{Reachability: swarm.ReachabilityReachable}
		}
		return n
	}
	n1, n2 := node("node1", "n1", swarm.NodeRoleManager), node("node2", "n2", swarm.NodeRoleWorker)
	return map[string]any{
		"/services": []swarm.Service{web, db}, "/services/web1": web, "/services/db1": db,
		"/nodes": []swarm.Node{n1, n2}, "/nodes/node1": n1, "/nodes/node2": n2,
	}
}

func TestDrain_storesTheNodeWithItsVersionAndReturns(t *testing.T) {
	p := newPage(t, testView(), objects(), false)
	w := p.submit("/actions/node/node2/drain")
	if w.Code != http.StatusSeeOther || w.Header().Get("Location") != "/nodes?sort=name" {
		t.Errorf("answer is %d to %q:\n%s", w.Code, w.Header().Get("Location"), w.Body)
	}
	if len(p.docker.calls) != 1 || p.docker.calls[0] != "POST /nodes/node2/update?version=7" {
		t.Errorf("requests are %q", p.docker.calls)
	}
	var spec swarm.NodeSpec
	if err := json.Unmarshal(p.docker.body, &spec); err != nil || spec.Availability != "drain" || spec.Role != "worker" {
		t.Errorf("spec is %s, %v", p.docker.body, err)
	}
}

func TestScale_storesTheReplicas(t *testing.T) {
	p := newPage(t, testView(), objects(), false)
	wantText(t, p.get("/actions/service/web1/scale"), "web has 3 replicas now.")
	w := p.submit("/actions/service/web1/scale", "replicas", "5")
	var spec swarm.ServiceSpec
	if err := json.Unmarshal(p.docker.body, &spec); err != nil || w.Code != http.StatusSeeOther || *spec.Mode.Replicated.Replicas != 5 {
		t.Errorf("answer is %d, spec is %s, %v", w.Code, p.docker.body, err)
	}
	if !strings.Contains(p.docker.calls[0], "version=42") {
		t.Errorf("requests are %q", p.docker.calls)
	}
}

func TestScale_refusesWhatIsNoNumber(t *testing.T) {
	p := newPage(t, testView(), objects(), false)
	w := p.submit("/actions/service/web1/scale", "replicas", "-1")
	wantText(t, w, "the number of replicas must be 0 or more")
	if !strings.Contains(w.Body.String(), `value="-1"`) {
		t.Errorf("the form has lost what was entered:\n%s", w.Body)
	}
	if w.Code != http.StatusBadRequest || len(p.docker.calls) > 0 {
		t.Errorf("answer is %d, requests are %q", w.Code, p.docker.calls)
	}
}

func TestImage_saysHowManyTasksAtATime(t *testing.T) {
	p := newPage(t, testView(), objects(), false)
	wantText(t, p.get("/actions/service/web1/image"), "3 tasks are replaced, 2 at a time.", "Each new task starts before its predecessor stops.")
}

func TestRollback_showsNamesOfTheEnvironmentButNoValues(t *testing.T) {
	p := newPage(t, testView(), objects(), false)
	w := p.get("/actions/service/web1/rollback")
	wantText(t, w, "web:0", "Replicas", "Environment: PASSWORD", "another value", "Environment: DEBUG", "resources")
	if body := w.Body.String(); strings.Contains(body, "secret") || strings.Contains(body, "KEEP") {
		t.Errorf("the page has values of the environment, or what stays the same:\n%s", body)
	}
	wantText(t, p.get("/actions/service/db1/rollback"), "db has no previous settings")
}

func TestRemove_refusesWhatIsInUse(t *testing.T) {
	p := newPage(t, testView(), objects(), false)
	for path, text := range map[string]string{
		"/actions/network/net1/remove": "front is in use by web.",
		"/actions/secret/sec1/remove":  "key is in use by db and web.",
	} {
		wantText(t, p.get(path), text)
		if w := p.submit(path); w.Code != http.StatusConflict || len(p.docker.calls) > 0 {
			t.Errorf("%s: answer is %d, requests are %q", path, w.Code, p.docker.calls)
		}
	}
}

func TestNames_stayText(t *testing.T) {
	w := newPage(t, testView(), objects(), false).get("/actions/network/net2/remove")
	wantText(t, w, "Remove network <b>old</b>")
	if strings.Contains(w.Body.String(), "<b>") {
		t.Errorf("a name became HTML:\n%s", w.Body)
	}
}

func TestDemote_refusesTheLastManager(t *testing.T) {
	wantText(t, newPage(t, testView(), objects(), false).get("/actions/node/node1/demote"), "n1 is the only manager.")
}

func TestDemote_saysWhatRemainsOfTheMajority(t *testing.T) {
	o := objects()
	n1, n2 := o["/nodes/node1"].(swarm.Node), o["/nodes/node2"].(swarm.Node)
	n2.Spec.Role, n2.ManagerStatus = swarm.NodeRoleManager, &swarm.ManagerStatus{Reachability: swarm.ReachabilityReachable}
	n3 := n2
	n3.ID, n3.ManagerStatus = "node3", &swarm.ManagerStatus{Reachability: swarm.ReachabilityUnreachable}
	o["/nodes"], o["/nodes/node2"] = []swarm.Node{n1, n2, n3}, n2
	wantText(t, newPage(t, testView(), o, false).get("/actions/node/node2/demote"),
		"The swarm will have 2 managers, and 2 must work for changes: none may fail.", "Only 1 of the managers that remain can be reached, and 2 are needed.")
}

func TestActions_reportErrorsOfDockerAsTheyAre(t *testing.T) {
	p := newPage(t, testView(), objects(), false)
	p.docker.refuse = "rpc error: update out of sequence"
	w := p.submit("/actions/node/node2/drain")
	wantText(t, w, "rpc error: update out of sequence", "Drain n2")
	if w.Code < 400 {
		t.Errorf("answer is %d", w.Code)
	}
}

func TestActions_doNothingIfTheObjectHasChanged(t *testing.T) {
	p := newPage(t, testView(), objects(), false)
	w := p.submit("/actions/service/web1/remove", "state", "older")
	wantText(t, w, "This has changed since the page was opened.")
	if w.Code != http.StatusConflict || len(p.docker.calls) > 0 {
		t.Errorf("answer is %d, requests are %q", w.Code, p.docker.calls)
	}
}

func TestActions_returnOnlyToThisServer(t *testing.T) {
	for _, back := range []string{"https://elsewhere.example/", "//elsewhere.example/", `/\elsewhere.example`, "javascript:alert(1)", ""} {
		p := newPage(t, testView(), objects(), false)
		if w := p.submit("/actions/node/node2/drain", "back", back); w.Header().Get("Location") != "/nodes/node2" {
			t.Errorf("%q leads to %q", back, w.Header().Get("Location"))
		}
	}
}

func TestActions_areRefusedWithReadOnly(t *testing.T) {
	p := newPage(t, testView(), objects(), true)
	if w := p.post("/actions/node/node2/drain", nil); w.Code != http.StatusForbidden || len(p.docker.calls) > 0 {
		t.Errorf("answer is %d, requests are %q", w.Code, p.docker.calls)
	}
}
