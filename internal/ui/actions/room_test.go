package actions

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/ui/model"
)

func TestRoomFor_matchesConstraintsAgainstEachAttribute(t *testing.T) {
	nodes := []*model.Node{{
		ID: "id1", Name: "n1", Addr: "10.0.0.1", Manager: true, Platform: "linux/amd64",
		State: "ready", Availability: "active",
		Labels: map[string]string{"disk": "ssd"}, EngineLabels: map[string]string{"gpu": "1"},
	}}
	for constraint, want := range map[string]bool{
		"node.id==id1":               true,
		"node.hostname != N1":        false,
		"node.ip==10.0.0.0/24":       true,
		"node.role == manager":       true,
		"node.role==worker":          false,
		"node.platform.os==linux":    true,
		"node.platform.arch==x86_64": true,
		"node.platform.arch==arm64":  false,
		"node.labels.disk==ssd":      true,
		"node.labels.zone!=a":        true,
		"engine.labels.gpu==1":       true,
		"engine.labels.disk==ssd":    false,
		"node.colour!=red":           false,
	} {
		var spec swarm.ServiceSpec
		spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{constraint}}
		if got := len(roomFor(nodes, "web", &spec).Nodes) == 1; got != want {
			t.Errorf("%s: got %t, want %t", constraint, got, want)
		}
	}
}

func TestScale_saysWhatLimitsTheRoom(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*swarm.ServiceSpec)
		text   string
	}{
		"nothing": {func(s *swarm.ServiceSpec) { s.TaskTemplate.Resources = nil }, "so 2 nodes can take any number of them."},
		"memory": {func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Resources.Reservations = &swarm.Resources{MemoryBytes: 3 << 30}
		}, "There is room for 2 more: 1 on n1 and 1 on n2. What is beyond that waits."},
		"reservations": {func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Resources.Reservations.MemoryBytes = 3 << 30
		}, "Each task reserves 0.5 CPUs and 3GiB of memory."},
		"tasks on a node": {func(s *swarm.ServiceSpec) { s.TaskTemplate.Placement = &swarm.Placement{MaxReplicas: 2} }, "There is room for 1 more: 1 on n2."},
		"a port of the host": {func(s *swarm.ServiceSpec) {
			s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishMode: swarm.PortConfigPublishModeHost, PublishedPort: 80}}}
		}, "No node has room for another task, so more of them would wait."},
		"a constraint": {func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.labels.disk==ssd"}}
		}, "No node accepts its tasks now, so more of them would wait."},
	} {
		t.Run(name, func(t *testing.T) {
			o := objects()
			web := o["/services/web1"].(swarm.Service)
			c.change(&web.Spec)
			o["/services/web1"] = web
			wantText(t, newPage(t, testView(), o, false).get("/actions/service/web1/scale"), c.text)
		})
	}
}
