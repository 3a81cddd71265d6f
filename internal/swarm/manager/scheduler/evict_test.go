package scheduler_test

import (
	"fmt"
	"slices"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// rejected returns the IDs of evicted tasks, sorted.
func rejected(v *store.View) (ids []string) {
	for t := range v.Tasks.All() {
		if t.GetStatus().GetState() == swarmv1.TaskState_REJECTED {
			ids = append(ids, t.GetId())
		}
	}
	return ids
}

func TestRun_evictsTasksFromNodesThatViolateConstraints(t *testing.T) {
	s := newSwarm(t, ready("a", label("disk", "ssd")))
	s.create(service("picky", 2, constrained("node.labels.disk==ssd"))...)
	s.create(service("other", 2, &swarmv1.TaskSpec{})...)
	s.settled()
	s.node("a", label("disk", "hdd"))
	v := s.until("two tasks are evicted", func(v *store.View) bool { return len(rejected(v)) >= 2 })
	if got := rejected(v); !slices.Equal(got, []string{"picky.1", "picky.2"}) {
		t.Errorf("got the evicted tasks %v, want picky.1 and picky.2", got)
	}
	if got := v.Tasks.Get("picky.1").GetStatus().GetErr(); got != "assigned node no longer meets constraints" {
		t.Errorf("got the error %q in the status of an evicted task", got)
	}
}

func TestRun_evictsTasksWithTheClustersSocketFromADemotedManager(t *testing.T) {
	s := newSwarm(t, ready("a", func(n *swarmv1.Node) {
		n.Role = swarmv1.NodeRole_MANAGER
		n.Description.Engine = &swarmv1.EngineDescription{Plugins: extension.Capabilities{Skep: true}.Plugins()}
	}))
	container := &swarmv1.ContainerSpec{
		Labels: map[string]string{skeplabel.Socket: skeplabel.SocketCluster},
		Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_BIND, Source: "/var/run/docker.sock"}},
	}
	s.create(service("ui", 1, &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}})...)
	s.settled()
	s.node("a", func(n *swarmv1.Node) { n.Role = swarmv1.NodeRole_WORKER })
	s.until("the task is evicted", func(v *store.View) bool { return slices.Equal(rejected(v), []string{"ui.1"}) })
}

// An update that changes constraints replaces tasks at its own pace, even after a leader change or
// other changes of their nodes.
func TestRun_doesNotEvictTasksThatAnUpdateReplaces(t *testing.T) {
	s := newSwarm(t, ready("a", label("zone", "one")), ready("b", label("zone", "two")))
	web := service("web", 3, constrained("node.labels.zone==one"))
	s.create(web...)
	s.settled()
	s.do(func(tx *store.Tx) error {
		web := store.Copy(tx.Services.Get("web"))
		web.SpecVersion = &swarmv1.Version{Index: 2}
		web.Spec = &swarmv1.ServiceSpec{Annotations: web.GetSpec().GetAnnotations(), Task: constrained("node.labels.zone==two")}
		return tx.Update(web)
	})
	s.node("a", memory(7))
	// When this task has a node, earlier changes have been handled.
	s.create(service("late", 1, &swarmv1.TaskSpec{})...)
	if got := rejected(s.settled()); len(got) > 0 {
		t.Errorf("the tasks %v were evicted after a change of their node", got)
	}
	s.stop()
	s = start(t, s.Store, scheduler.Config{})
	s.create(service("later", 1, &swarmv1.TaskSpec{})...)
	if got := rejected(s.settled()); len(got) > 0 {
		t.Errorf("the tasks %v were evicted after a leader change", got)
	}
	s.node("a", label("zone", "two"))
	s.create(service("last", 1, &swarmv1.TaskSpec{})...)
	s.settled()
	s.node("a", label("zone", "three"))
	s.until("the node has left the zone that the service wants now", func(v *store.View) bool { return len(rejected(v)) == 3 })
}

// The update may never replace the task: with start-first, it stays while its replacements fail.
func TestRun_evictsOutdatedTasksIfTheirNodeChangedBeforeALeaderChange(t *testing.T) {
	s := newSwarm(t, ready("a", label("zone", "one")))
	s.create(service("web", 1, constrained("node.labels.zone==one"))...)
	s.settled()
	s.stop()
	s.do(func(tx *store.Tx) error {
		web := store.Copy(tx.Services.Get("web"))
		web.SpecVersion = &swarmv1.Version{Index: 2}
		return tx.Update(web)
	})
	s.node("a", label("zone", "two"))
	s = start(t, s.Store, scheduler.Config{})
	s.create(service("late", 1, &swarmv1.TaskSpec{})...)
	if got := rejected(s.settled()); !slices.Equal(got, []string{"web.1"}) {
		t.Errorf("got the evicted tasks %v, want web.1", got)
	}
}

func TestRun_evictsAsFewTasksAsPossibleFromNodesThatHaveShrunk(t *testing.T) {
	for _, c := range []struct {
		name    string
		reserve []int64 // in gigabytes, of 8
		left    int64
		want    []string
	}{
		{"with enough resources", []int64{1, 2, 3}, 6, nil},
		{"one is enough", []int64{1, 2, 4}, 4, []string{"s2.1"}},
		{"the smallest that is enough would do as well", []int64{1, 1, 1, 5}, 3, []string{"s3.1"}},
		{"two must go", []int64{3, 3, 1, 1}, 2, []string{"s0.1", "s1.1"}},
		{"none may stay", []int64{2, 2}, 1, []string{"s0.1", "s1.1"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSwarm(t, ready("a"))
			for i, gigabytes := range c.reserve {
				s.create(service(fmt.Sprint("s", i), 1, reserving(gigabytes))...)
			}
			s.create(service("free", 1, &swarmv1.TaskSpec{})...)
			s.settled()
			s.node("a", memory(c.left))
			// When this task has a node, earlier changes have been handled.
			s.create(service("late", 1, &swarmv1.TaskSpec{})...)
			if got := rejected(s.settled()); !slices.Equal(got, c.want) {
				t.Errorf("got the evicted tasks %v, want %v", got, c.want)
			}
		})
	}
}
