package scheduler_test

import (
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// successor returns a task with the ID "ID+" that succeeds the task with that ID.
func (s *swarm) successor(id string, spec *swarmv1.TaskSpec) *swarmv1.Task {
	old := s.View().Tasks.Get(id)
	t := tasks.New(nil, s.View().Services.Get(old.GetServiceId()), old.GetSlot(), "", time.Now())
	t.Id, t.Spec, t.SpecVersion, t.Endpoint = id+"+", spec, &swarmv1.Version{Index: 2}, old.GetEndpoint()
	t.DesiredState = swarmv1.TaskState_READY
	extension.SetNotes(t, extension.TaskNotes{Succeeds: id})
	return t
}

func (s *swarm) expectNode(id, want string) {
	s.Helper()
	synctest.Wait()
	t := s.View().Tasks.Get(id)
	if t.GetNodeId() != want || tasks.Ended(t) {
		s.Fatalf("%s is on %q, want %q: %v", id, t.GetNodeId(), want, t.GetStatus())
	}
}

func (s *swarm) end(id string) {
	s.task(id, func(t *swarmv1.Task) { t.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED} })
}

func TestSuccessor_aloneMayUseWhatItsPredecessorHas(t *testing.T) {
	gpus := func(r *swarmv1.GenericResource) []*swarmv1.GenericResource { return []*swarmv1.GenericResource{r} }
	one := gpus(&swarmv1.GenericResource{Resource: &swarmv1.GenericResource_DiscreteResourceSpec{
		DiscreteResourceSpec: &swarmv1.DiscreteGenericResource{Kind: "gpu", Value: 1},
	}})
	named := gpus(&swarmv1.GenericResource{Resource: &swarmv1.GenericResource_NamedResourceSpec{
		NamedResourceSpec: &swarmv1.NamedGenericResource{Kind: "gpu", Value: "first"},
	}})
	gpu := &swarmv1.TaskSpec{Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{Generic: one}}}
	for name, c := range map[string]struct {
		spec  *swarmv1.TaskSpec
		has   []*swarmv1.GenericResource
		ports []*swarmv1.PortConfig
	}{
		"memory":        {spec: reserving(8)},
		"a counted GPU": {spec: gpu, has: one},
		"a named GPU":   {spec: gpu, has: named},
		"the limit":     {spec: &swarmv1.TaskSpec{Placement: &swarmv1.Placement{MaxReplicas: 1}}},
		"a host port":   {ports: []*swarmv1.PortConfig{{PublishedPort: 80, PublishMode: swarmv1.PortConfig_HOST}}},
	} {
		for _, ends := range [][2]string{{"web.1", "web.1+"}, {"web.1+", "web.1"}} {
			t.Run(name+"/"+ends[0]+" ends first", func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					web := service("web", 2, c.spec)
					for _, o := range web[1:] {
						o.(*swarmv1.Task).Endpoint = &swarmv1.Endpoint{Spec: &swarmv1.EndpointSpec{Ports: c.ports}}
					}
					s := newSwarm(t, ready("a", func(n *swarmv1.Node) { n.Description.Resources.Generic = c.has }))
					s.create(web...)
					s.expectNode("web.1", "a")
					s.create(s.successor("web.1", c.spec))
					s.expectNode("web.1+", "a")
					s.expectNode("web.2", "")

					s.stop()
					s = start(t, s.Store, scheduler.Config{}) // a new leader checks all nodes for overcommitment
					s.expectNode("web.1", "a")
					s.expectNode("web.1+", "a")
					s.end(ends[0])
					s.expectNode("web.2", "")
					s.end(ends[1])
					s.expectNode("web.2", "a")
				})
			})
		}
	}
}

func TestSuccessor_thatFitsNowhereLeavesItsPredecessorTheResources(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSwarm(t, append(service("web", 2, reserving(3)), ready("a"))...)
		s.settled()
		s.create(s.successor("web.1", reserving(6)))
		s.create(service("other", 1, reserving(3))...)
		s.expectNode("web.1+", "")
		s.expectNode("other.1", "")
		s.end("web.2")
		s.expectNode("web.1+", "a")
		s.expectNode("other.1", "")
	})
}

func TestSuccessor_isSpreadAsIfItsPredecessorWereGone(t *testing.T) {
	for name, spec := range map[string]*swarmv1.TaskSpec{"alike": nil, "on full nodes": reserving(4)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSwarm(t, append(service("web", 4, spec), ready("a"), ready("b"))...)
				var next []store.Object
				for old := range s.settled().Tasks.ByNode("b") {
					next = append(next, s.successor(old.GetId(), spec))
				}
				s.create(next...)
				for _, t := range next {
					s.expectNode(t.GetId(), "b")
				}
			})
		})
	}
}

func TestSuccessor_isEvictedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSwarm(t, append(service("web", 1, reserving(4)), ready("a"))...)
		s.settled()
		s.create(s.successor("web.1", reserving(8)))
		s.expectNode("web.1+", "a")
		s.node("a", memory(6))
		s.expectNode("web.1", "a")
		if status := s.View().Tasks.Get("web.1+").GetStatus(); !extension.Evicted(status) {
			t.Errorf("the successor was not evicted: %v", status)
		}
	})
}

func TestSuccessor_isPlacedEvenIfThereAreMoreThanARoundTakes(t *testing.T) {
	s := newSwarm(t, append(service("web", 500, reserving(1)), ready("a", memory(500)))...)
	var next []store.Object
	for old := range s.settled().Tasks.All() {
		next = append(next, s.successor(old.GetId(), reserving(1)))
	}
	s.create(next...)
	if got := on(s.settled().Tasks.All()); got != "a:1000" {
		t.Errorf("the tasks are on %s, want a:1000", got)
	}
}

func TestReplacement_isSpreadAsIfTheOldTaskWereGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		zone := func(name string) func(*swarmv1.Node) {
			return func(n *swarmv1.Node) {
				n.Spec.Annotations = &swarmv1.Annotations{Labels: map[string]string{"zone": name}}
			}
		}
		spec := &swarmv1.TaskSpec{Placement: &swarmv1.Placement{Preferences: []*swarmv1.PlacementPreference{{
			Preference: &swarmv1.PlacementPreference_Spread{Spread: &swarmv1.SpreadOver{SpreadDescriptor: "node.labels.zone"}},
		}}}}
		s := newSwarm(t, ready("a1", zone("a")), ready("a2", zone("a")), ready("b1", zone("b")))
		s.create(service("web", 2, spec)...)
		current := []string{"web.1", "web.2"}
		for i := range 6 {
			synctest.Wait()
			old := s.View().Tasks.Get(current[i%2])
			next := s.successor(old.GetId(), spec)
			next.DesiredState = swarmv1.TaskState_RUNNING
			extension.SetNotes(next, extension.TaskNotes{Replaces: old.GetId()})
			s.create(next)
			synctest.Wait()
			if to := s.View().Tasks.Get(next.GetId()).GetNodeId(); to == "" || to[0] != old.GetNodeId()[0] {
				t.Fatalf("the task on %s is replaced on %q", old.GetNodeId(), to)
			}
			s.end(old.GetId())
			current[i%2] = next.GetId()
		}
	})
}

func TestReplacement_getsNothingThatTheOldTaskStillUses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSwarm(t, ready("a"))
		s.create(service("web", 1, reserving(8))...)
		s.expectNode("web.1", "a")
		next := s.successor("web.1", reserving(8))
		next.DesiredState = swarmv1.TaskState_RUNNING
		extension.SetNotes(next, extension.TaskNotes{Replaces: "web.1"})
		s.create(next)
		s.expectNode("web.1+", "")
	})
}
