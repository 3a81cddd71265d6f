package tasks_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func web() *swarmv1.Service {
	return &swarmv1.Service{Id: "web", SpecVersion: &swarmv1.Version{Index: 7}, Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: "web"},
		Task: &swarmv1.TaskSpec{
			Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{
				Image: "web:1", Env: []string{"A=1"}, Mounts: []*swarmv1.Mount{{Source: "data", Target: "/data"}},
				PullOptions: &swarmv1.ContainerSpec_PullOptions{RegistryAuth: "old"},
			}},
			Placement: &swarmv1.Placement{Constraints: []string{"node.role==worker"}},
		},
	}}
}

func TestUpToDate(t *testing.T) {
	container := func(change func(c *swarmv1.ContainerSpec)) func(*swarmv1.ServiceSpec) {
		return func(s *swarmv1.ServiceSpec) { change(s.GetTask().GetContainer()) }
	}
	for _, c := range []struct {
		name              string
		change            func(*swarmv1.ServiceSpec)
		waiting, prepared bool // whether a task in that state is still up to date
	}{
		{"no change", func(*swarmv1.ServiceSpec) {}, true, true},
		{"empty messages for missing ones", func(s *swarmv1.ServiceSpec) {
			s.Task.Resources = &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{}}
			s.Endpoint = &swarmv1.EndpointSpec{}
		}, true, true},
		{"an empty message in a list", container(func(c *swarmv1.ContainerSpec) { c.Mounts[0].VolumeOptions = &swarmv1.Mount_VolumeOptions{} }), true, true},
		{"zero instead of no value", container(func(c *swarmv1.ContainerSpec) { c.StopGracePeriod = durationpb.New(0) }), false, false},
		{"false instead of no value", container(func(c *swarmv1.ContainerSpec) { c.Init = wrapperspb.Bool(false) }), false, false},
		{"another image", container(func(c *swarmv1.ContainerSpec) { c.Image = "web:2" }), false, false},
		{"one more variable", container(func(c *swarmv1.ContainerSpec) { c.Env = append(c.Env, "B=2") }), false, false},
		{"another mount", container(func(c *swarmv1.ContainerSpec) { c.Mounts[0].Target = "/other" }), false, false},
		{"a label", container(func(c *swarmv1.ContainerSpec) { c.Labels = map[string]string{"a": "b"} }), false, false},
		{"another password for the registry", container(func(c *swarmv1.ContainerSpec) { c.PullOptions.RegistryAuth = "new" }), false, true},
		{"no constraints", func(s *swarmv1.ServiceSpec) { s.Task.Placement = nil }, false, true},
		{"another limit for each node", func(s *swarmv1.ServiceSpec) { s.Task.Placement.MaxReplicas = 1 }, false, false},
		{"a published port", func(s *swarmv1.ServiceSpec) {
			s.Endpoint = &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{TargetPort: 80}}}
		}, false, false},
		{"a label that containers do not have", func(s *swarmv1.ServiceSpec) { s.Annotations.Labels = map[string]string{"a": "b"} }, true, true},
		{"an option of docker run", func(s *swarmv1.ServiceSpec) {
			s.Annotations.Labels = map[string]string{skeplabel.Run: "--pid host"}
		}, false, false},
		{"more replicas", func(s *swarmv1.ServiceSpec) {
			s.Mode = &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 9}}
		}, true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := web()
			task := tasks.New(nil, s, 1, "", time.Now())
			before := proto.Clone(task)
			s = proto.Clone(s).(*swarmv1.Service)
			s.SpecVersion.Index++
			c.change(s.GetSpec())
			if got := tasks.UpToDate(s, task); got != c.waiting {
				t.Errorf("UpToDate of a pending task = %v, want %v", got, c.waiting)
			}
			if !proto.Equal(before, task) {
				t.Error("UpToDate modified the task")
			}
			task.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING}
			if got := tasks.UpToDate(s, task); got != c.prepared {
				t.Errorf("UpToDate of a prepared task = %v, want %v", got, c.prepared)
			}
		})
	}
}

func TestLike_sharesTheSpec(t *testing.T) {
	one := tasks.New(nil, web(), 1, "", time.Now())
	other := like(one, 2, "n")
	if other.GetId() == one.GetId() || other.GetSpec() != one.GetSpec() {
		t.Errorf("Like returned %v, want another ID and the same spec", other)
	}
	one.Id, one.Slot, one.NodeId = other.GetId(), 2, "n"
	if !proto.Equal(one, other) {
		t.Errorf("the tasks differ in more than their slots and nodes:\n%v\n%v", one, other)
	}
}

func TestLike_namesTasksInSlotZero(t *testing.T) {
	one := tasks.New(nil, web(), 0, "", time.Now())
	for _, c := range []struct {
		slot             uint64
		node, want, name string
	}{{0, "", "0", "web.0."}, {1, "", "1", "web.1."}, {0, "n", "n", "web.n."}} {
		task := like(one, c.slot, c.node)
		if place, name := swarmv1.TaskPlace(task), swarmv1.TaskName(task); place != c.want || name != c.name+task.GetId() {
			t.Errorf("slot %d, node %q: got the name %s and the place %s, want %s and %s", c.slot, c.node, name, place, c.name+task.GetId(), c.want)
		}
	}
}

func TestUpToDate_acceptsPortsChosenByTheSwarm(t *testing.T) {
	s := web()
	s.Spec.Endpoint = &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{TargetPort: 80}, {TargetPort: 81, PublishedPort: 8081}}}
	task := tasks.New(nil, s, 1, "", time.Now())
	task.Endpoint.Ports = []*swarmv1.PortConfig{{TargetPort: 80, PublishedPort: 30000}, {TargetPort: 81, PublishedPort: 8081}}
	for port, want := range map[uint32]bool{0: true, 30000: true, 30001: false} {
		s := proto.CloneOf(s)
		s.SpecVersion.Index++
		s.Spec.Endpoint.Ports[0].PublishedPort = port
		if got := tasks.UpToDate(s, task); got != want {
			t.Errorf("the port changed from 30000 to %d: UpToDate = %v, want %v", port, got, want)
		}
	}
}

func like(template *swarmv1.Task, slot uint64, nodeID string) *swarmv1.Task {
	t := tasks.Like(template, slot, nodeID)
	tasks.SetID(t)
	return t
}
