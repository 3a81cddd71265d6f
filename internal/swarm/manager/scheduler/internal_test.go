package scheduler

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/testing/longtest"
)

func waiting(id string) *swarmv1.Task {
	return &swarmv1.Task{Id: id, ServiceId: "web", SpecVersion: &swarmv1.Version{Index: 1}, Spec: &swarmv1.TaskSpec{}, DesiredState: swarmv1.TaskState_RUNNING, Status: &swarmv1.TaskStatus{}}
}

// Nodes and tasks may change between a decision and its transaction.
func TestApply_checksTheNodeAndTheTaskAgain(t *testing.T) {
	for name, happens := range map[string]func(tx *store.Tx) error{
		"the node is drained": func(tx *store.Tx) error {
			n := store.Copy(tx.Nodes.Get("a"))
			n.Spec = &swarmv1.NodeSpec{Availability: swarmv1.NodeSpec_DRAIN}
			return tx.Update(n)
		},
		"the node is removed": func(tx *store.Tx) error { return tx.Delete(tx.Nodes.Get("a")) },
		"the task is removed": func(tx *store.Tx) error { return tx.Delete(tx.Tasks.Get("t")) },
		"the task is to end": func(tx *store.Tx) error {
			task := store.Copy(tx.Tasks.Get("t"))
			task.DesiredState = swarmv1.TaskState_SHUTDOWN
			return tx.Update(task)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := New(Config{Store: storetest.New(t)})
			update := func(f func(tx *store.Tx) error) {
				t.Helper()
				if err := s.store.Update(t.Context(), f); err != nil {
					t.Fatal(err)
				}
			}
			update(func(tx *store.Tx) error {
				if err := tx.Create(&swarmv1.Node{Id: "a", Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY}}); err != nil {
					return err
				}
				return tx.Create(waiting("t"))
			})
			view, watch := s.store.Watch()
			cs := newClusterState(view, s.strategy, time.Now(), nil)
			round := cs.plan(view, time.Now())
			if len(round.updates) != 1 || round.updates[0].placement.Node.GetId() != "a" {
				t.Fatalf("got the plan %v, want one update, to node a", round.updates)
			}
			update(happens)
			if err := s.apply(t.Context(), cs, round); err != nil {
				t.Fatal(err)
			}
			if got := s.store.View().Tasks.Get("t"); got.GetNodeId() != "" {
				t.Errorf("the task was assigned to node %s, want none", got.GetNodeId())
			}
			if err := cs.catchUp(watch); err != nil {
				t.Fatal(err)
			}
			for _, st := range cs.plan(s.store.View(), time.Now()).updates {
				if st.assigns() {
					t.Errorf("%s is to go to %s", st.task.GetId(), st.placement.Node.GetId())
				}
			}
		})
	}
}

// A waiting group costs nothing as long as nothing changes for it.
func TestPlan_skipsWaitingGroupsWithoutChanges(t *testing.T) {
	s := New(Config{Store: storetest.New(t)})
	err := s.store.Update(t.Context(), func(tx *store.Tx) error {
		for i := range 1000 {
			if err := tx.Create(waiting(string(rune('a' + i)))); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	view, watch := s.store.Watch()
	cs := newClusterState(view, s.strategy, time.Now(), nil)
	if err := s.apply(t.Context(), cs, cs.plan(view, time.Now())); err != nil {
		t.Fatal(err)
	}
	if err := cs.catchUp(watch); err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	if got := testing.AllocsPerRun(10, func() {
		if r := cs.plan(view, now); len(r.updates) != 0 {
			t.Errorf("the plan has %d updates for tasks whose status is already correct, want 0", len(r.updates))
		}
	}); got > 20 {
		t.Errorf("%v allocations", got)
	}
}

func TestTasksToEvict_isDeterministicAndFreesEnough(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		draw := func(name string, most int) int64 { return int64(rapid.IntRange(0, most).Draw(t, name)) }
		n := &swarmv1.Node{Description: &swarmv1.NodeDescription{Resources: &swarmv1.Resources{NanoCpus: draw("cpu", 20), MemoryBytes: draw("memory", 20)}}}
		var on []*swarmv1.Task
		for i := range rapid.IntRange(0, 8).Draw(t, "tasks") {
			on = append(on, &swarmv1.Task{
				Id: string(rune('a' + i)), NodeId: "n", Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING},
				Spec: &swarmv1.TaskSpec{Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{NanoCpus: draw("of cpu", 6), MemoryBytes: draw("of memory", 6)}}},
			})
		}
		none := func(*swarmv1.Task) bool { return false }
		leave := tasksToEvict(n, slices.Clone(on), none)
		fits := func(gone func(t *swarmv1.Task) bool) bool {
			has := capacityOf(n.GetDescription().GetResources())
			for _, task := range on {
				if !gone(task) {
					has.add(task, -1)
				}
			}
			return !has.isExceeded()
		}
		if !fits(func(t *swarmv1.Task) bool { return slices.Contains(leave, t) }) {
			t.Fatal("the remaining tasks still exceed the node's resources")
		}
		for _, needless := range leave {
			if fits(func(t *swarmv1.Task) bool { return t != needless && slices.Contains(leave, t) }) {
				t.Fatalf("%s was evicted needlessly", needless.GetId())
			}
		}
		if !slices.Equal(tasksToEvict(n, rapid.Permutation(on).Draw(t, "another order"), none), leave) {
			t.Fatal("another order of the tasks resulted in other evictions")
		}
	})
}

// Tasks that other programs have created have no version.
func TestClusterState_groupsEqualTasksWithoutASpecVersion(t *testing.T) {
	cs := newClusterState(storetest.New(t).View(), nodeset.Spread, time.Now(), nil)
	for i, image := range []string{"a", "b", "a", "b", "a"} {
		task := waiting(string(rune('0' + i)))
		task.SpecVersion = nil
		task.Spec = &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: image}}}
		cs.onTaskChange(nil, task, time.Now())
	}
	if len(cs.groupOrder) != 2 || cs.groupOrder[0].waiting != 3 {
		t.Errorf("got %d groups, want 2, the first with 3 waiting tasks", len(cs.groupOrder))
	}
}
