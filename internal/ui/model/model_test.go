package model_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/volume"

	"github.com/skep/skep/internal/ui/model"
)

var start = time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)

func testNode(id, name string) swarm.Node {
	n := swarm.Node{ID: id}
	n.Spec.Role, n.Spec.Availability = swarm.NodeRoleWorker, swarm.NodeAvailabilityActive
	n.Status.State = swarm.NodeStateReady
	n.Description.Hostname = name
	n.Description.Resources = swarm.Resources{NanoCPUs: 4e9, MemoryBytes: 8 << 30}
	return n
}

func service(id, name string, replicas uint64) swarm.Service {
	s := swarm.Service{ID: id}
	s.Spec.Name = name
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &replicas}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "nginx:1"}
	return s
}

// task returns a task that reserves half a processor.
func task(id, service, node string, slot int, state, desired swarm.TaskState, problem string) swarm.Task {
	t := swarm.Task{ID: id, ServiceID: service, NodeID: node, Slot: slot, DesiredState: desired}
	t.Version.Index = 1
	t.CreatedAt = start
	t.Status = swarm.TaskStatus{State: state, Err: problem, Timestamp: start}
	t.Spec = swarm.TaskSpec{
		ContainerSpec: &swarm.ContainerSpec{Image: "nginx:1"},
		Resources:     &swarm.ResourceRequirements{Reservations: &swarm.Resources{NanoCPUs: 5e8, MemoryBytes: 1 << 20}},
	}
	return t
}

// shop is a manager of a swarm with two nodes and two services.
func shop(t *testing.T) *fakeAPI {
	f := newFakeAPI(t)
	f.manage()
	web := service("web", "web", 3)
	web.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "net"}}
	web.Spec.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: "sec", SecretName: "password"}}
	web.Endpoint.Ports = []swarm.PortConfig{{Protocol: network.TCP, TargetPort: 80, PublishedPort: 8080}}
	secret := swarm.Secret{ID: "sec"}
	secret.Spec.Name = "password"
	f.nodes = []swarm.Node{testNode("node10", "n10"), testNode("node2", "n2")}
	f.services = []swarm.Service{web, service("db", "db", 1)}
	f.tasks = []swarm.Task{
		task("w1", "web", "node2", 1, "running", "running", ""),
		task("w2", "web", "", 2, "pending", "running", "no suitable node"),
		task("w3", "web", "", 3, "pending", "running", "no suitable node"),
		task("d1", "db", "node2", 1, "running", "running", ""),
	}
	f.secrets = []swarm.Secret{secret}
	f.networks = []network.Summary{{Network: network.Network{ID: "net", Name: "front", Driver: "overlay", Scope: "swarm"}}}
	return f
}

func ready(v *model.View) bool { return v.Problem == "" && len(v.Services) > 0 && len(v.Networks) > 0 }

func TestModel_showsASwarm(t *testing.T) {
	v := await(t, shop(t).follow(), ready)
	if v.Kind != model.Swarm || v.Server != "Docker 29.0.0" || v.Name != "n1" {
		t.Errorf("got a %s %q named %q", v.Kind, v.Server, v.Name)
	}
	if len(v.Nodes) != 2 || v.Nodes[0].Name != "n2" || v.Nodes[0].CPUs != 4 || v.Nodes[0].ReservedCPUs != 1 || v.Nodes[0].ReservedMemory != 2<<20 || len(v.Nodes[0].Tasks) != 2 {
		t.Errorf("nodes: %+v", v.Nodes[0])
	}
	web := v.Service("web")
	if web.Desired != 3 || web.Running != 1 || web.Problem != "no suitable node" || !slices.Equal(web.Ports, []string{"8080->80/tcp"}) ||
		!slices.Equal(web.Networks, []string{"front"}) || len(web.Tasks) != 3 || web.Tasks[0].Name != "web.1" || web.Tasks[0].Node.Name != "n2" {
		t.Errorf("service: %+v", web)
	}
	if db := v.Service("db"); db.Problem != "" || db.Running != 1 {
		t.Errorf("service: %+v", db)
	}
	if !slices.Equal(v.Networks[0].UsedBy, []string{"web"}) || !slices.Equal(v.Secrets[0].UsedBy, []string{"web"}) {
		t.Errorf("network: %+v, secret: %+v", v.Networks[0], v.Secrets[0])
	}
}

func TestModel_sharesWhatHasNotChanged(t *testing.T) {
	f := shop(t)
	feed := f.follow()
	before := await(t, feed, ready)
	f.set(func() {
		f.tasks[1] = task("w2", "web", "node10", 2, "running", "running", "")
		f.tasks[1].Version.Index = 2
	})
	after := await(t, feed, func(v *model.View) bool { return v.Service("web").Running == 2 })
	if before.Service("web").Running != 1 || before.Task("w2").State != "pending" {
		t.Error("the old view has changed")
	}
	if before.Service("db") != after.Service("db") || before.Node("node2") != after.Node("node2") || before.Task("w1") != after.Task("w1") {
		t.Error("objects that have not changed are new")
	}
	if before.Node("node10") == after.Node("node10") || before.Task("w2") == after.Task("w2") || before.Version >= after.Version {
		t.Error("objects that have changed are the same")
	}
}

func TestModel_followsContainersByEvents(t *testing.T) {
	f := newFakeAPI(t)
	feed := f.follow()
	v := await(t, feed, func(v *model.View) bool { return len(v.Nodes) > 0 })
	if v.Kind != model.Engine || v.Nodes[0].Name != "n1" || v.Nodes[0].CPUs != 4 || v.Nodes[0].Platform != "linux/amd64" {
		t.Errorf("got %s with %+v", v.Kind, v.Nodes[0])
	}
	f.set(func() {
		f.volumes = []volume.Volume{{Name: "data", Driver: "local"}}
		f.containers = []container.Summary{{
			ID: "c1", Names: []string{"/db", "/web/db"}, State: "running", Labels: map[string]string{"com.docker.compose.project": "shop"},
			Mounts: []container.MountPoint{{Type: mount.TypeVolume, Name: "data"}},
		}}
	})
	f.send(events.Message{Type: events.VolumeEventType, Action: events.ActionCreate, Actor: events.Actor{ID: "data"}})
	f.send(events.Message{Type: events.ContainerEventType, Action: events.ActionStart, Actor: events.Actor{ID: "c1", Attributes: map[string]string{"name": "db"}}})
	f.send(events.Message{Type: events.ContainerEventType, Action: "exec_start: /bin/true", Actor: events.Actor{ID: "c1"}})
	v = await(t, feed, func(v *model.View) bool { return len(v.Containers) == 1 && len(v.Volumes) == 1 })
	if c := v.Container("c1"); c.Name != "db" || c.Node != "" || c.Stack != "shop" || !slices.Equal(v.Volumes[0].UsedBy, []string{"db"}) {
		t.Errorf("container: %+v, volume: %+v", c, v.Volumes[0])
	}
	if len(v.Events) != 2 || v.Events[0].Kind != "container" || v.Events[0].Name != "db" {
		t.Errorf("events: %+v", v.Events)
	}
	f.set(func() { f.containers = nil })
	f.send(events.Message{Type: events.ContainerEventType, Action: events.ActionDestroy, Actor: events.Actor{ID: "c1"}})
	await(t, feed, func(v *model.View) bool { return len(v.Containers) == 0 })
}

func TestModel_keepsTheLastViewWhileTheAPIIsAway(t *testing.T) {
	f := shop(t)
	feed := f.follow()
	await(t, feed, ready)
	f.stop()
	v := await(t, feed, func(v *model.View) bool { return v.Problem != "" })
	if len(v.Services) != 2 || len(v.Nodes) != 2 {
		t.Errorf("the view has lost its services or nodes: %+v", v)
	}
	if !strings.Contains(v.Problem, "docker.sock") || strings.Contains(v.Problem, "http://") {
		t.Errorf("problem: %s", v.Problem)
	}
	f.set(func() { f.info.Swarm = swarm.Info{LocalNodeState: swarm.LocalNodeStatePending} })
	f.start()
	v = await(t, feed, func(v *model.View) bool { return strings.Contains(v.Problem, "pending") })
	if v.Kind != model.Swarm || len(v.Services) != 2 {
		t.Errorf("the view of a manager that starts: %+v", v)
	}
	f.manage()
	f.set(func() { f.services = f.services[:1]; f.tasks = f.tasks[:3] })
	await(t, feed, func(v *model.View) bool { return v.Problem == "" && len(v.Services) == 1 })
}

func TestModel_followsTheStreamOfSkepsManagers(t *testing.T) {
	f := shop(t)
	lines := make(chan string)
	f.set(func() { f.watch, f.header = lines, "skep/1.2.3 (linux)" })
	feed := f.follow()
	say := func(text string) {
		t.Helper()
		select {
		case lines <- text:
		case <-time.After(testTimeout):
			t.Fatal("the stream is not read")
		}
	}
	say(`{"Node":{"ID":"n","Description":{"Hostname":"n1"},"Spec":{"Role":"manager"},"ManagerStatus":{"Leader":true}}}`)
	say(`{"Service":{"ID":"s","Spec":{"Name":"web","Mode":{"Global":{}}}}}`)
	say(`{"Task":{"ID":"t","Version":{"Index":1},"ServiceID":"s","NodeID":"n","DesiredState":"running","Status":{"State":"preparing"}}}`)
	say(`{"Secret":{"ID":"x","Spec":{"Name":"password"}}}`)
	if v := feed.View(); len(v.Services) > 0 {
		t.Errorf("an incomplete view: %+v", v)
	}
	say(`{"Complete":true}`)
	v := await(t, feed, func(v *model.View) bool { return len(v.Services) == 1 })
	if v.Server != "skep 1.2.3" || !v.Nodes[0].Leader || v.Services[0].Running != 0 || v.Services[0].Desired != 1 || v.Services[0].Tasks[0].Name != "web.n1" || len(v.Secrets) != 1 {
		t.Errorf("view: %+v, service: %+v", v, v.Services[0])
	}
	say(`{"Task":{"ID":"t","Version":{"Index":2},"ServiceID":"s","NodeID":"n","DesiredState":"running","Status":{"State":"running"}}}`)
	await(t, feed, func(v *model.View) bool { return v.Services[0].Running == 1 })
	say(`{"Task":{"ID":"t","Version":{"Index":3},"ServiceID":"s","NodeID":"n","DesiredState":"shutdown","Status":{"State":"failed","Err":"exit 1"}}}`)
	v = await(t, feed, func(v *model.View) bool { return len(v.Events) > 0 })
	if e := v.Events[0]; e.Kind != "task" || e.Action != "failed" || e.Name != "web.n1" || e.Node != "n1" || e.Detail != "exit 1" {
		t.Errorf("event: %+v", e)
	}
	say(`{"Removed":{"Type":"task","ID":"t"}}`)
	say(`{"Removed":{"Type":"secret","ID":"x"}}`)
	await(t, feed, func(v *model.View) bool { return len(v.Services[0].Tasks) == 0 && len(v.Secrets) == 0 })
	if n := f.count("/tasks"); n > 0 {
		t.Errorf("tasks were listed %d times", n)
	}
}

func TestModel_showsTheEnginesOfSkepManage(t *testing.T) {
	f := newFakeAPI(t)
	f.set(func() {
		f.header = "skep/1.2.3 (linux)"
		f.info.SystemStatus = [][2]string{{"Role", "primary"}}
		f.engines = respond(http.StatusOK, `[
			{"ID": "A", "Name": "n1", "Addr": "10.0.0.1:2375", "Status": "Healthy", "ServerVersion": "29.0.0",
			"NanoCPUs": 4000000000, "ReservedNanoCPUs": 1500000000, "Labels": ["disk=ssd", "zone=a"],
			"MemoryBytes": 8053063680, "ReservedMemoryBytes": 536870912},
			{"Addr": "10.0.0.2:2375", "Status": "Pending", "Error": "connection refused"}]`)
		f.containers = []container.Summary{{ID: "c", Names: []string{"/db", "/n1/db", "/web/db"}}}
	})
	v := await(t, f.follow(), func(v *model.View) bool { return len(v.Containers) == 1 && len(v.Nodes) == 2 })
	if v.Kind != model.Engines || v.Containers[0].Name != "db" || v.Containers[0].Node != "n1" {
		t.Errorf("got %s with %+v", v.Kind, v.Containers[0])
	}
	n := v.Node("A")
	if n == nil || n.Name != "n1" || n.State != "ready" || n.ReservedCPUs != 1.5 || n.CPUs != 4 || n.ReservedMemory != 512<<20 || n.Memory != 7.5*(1<<30) || n.Labels["zone"] != "a" || n.Engine != "29.0.0" {
		t.Errorf("node: %+v", n)
	}
	if n := v.Node("10.0.0.2:2375"); n == nil || n.State != "pending" || n.Message != "connection refused" {
		t.Errorf("node: %+v", n)
	}
}

func respond(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = w.Write([]byte(body))
	}
}

func TestModel_saysWhySkepManageListsNoEngines(t *testing.T) {
	for status, advice := range map[int]string{
		http.StatusNotFound:  "is not skep manage",
		http.StatusForbidden: "authorization plugin",
	} {
		f := newFakeAPI(t)
		f.set(func() {
			f.info.SystemStatus = [][2]string{{"Role", "primary"}, {" n1", "10.0.0.1:2375"}}
			f.containers = []container.Summary{{ID: "c", Names: []string{"/db", "/n1/db"}}}
			f.engines = respond(status, "{}")
		})
		feed := f.follow()
		v := await(t, feed, func(v *model.View) bool { return len(v.Containers) == 1 })
		if v.Kind != model.Engines || len(v.Nodes) > 0 || !strings.Contains(v.Problem, advice) {
			t.Errorf("after %d: %s with %d nodes and the problem %q", status, v.Kind, len(v.Nodes), v.Problem)
		}
		f.set(func() { f.engines = respond(http.StatusOK, `[{"ID": "A"}]`) })
		await(t, feed, func(v *model.View) bool { return len(v.Nodes) == 1 && v.Problem == "" })
	}
}
