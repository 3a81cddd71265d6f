package reconciler

import (
	"slices"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// on assigns the running tasks of slots 1, 2, 3 … to nodes.
func on(w *swarm, nodes ...string) {
	w.settle()
	for i, node := range nodes {
		t := store.Copy(w.of(uint64(i + 1)))
		t.NodeId = node
		at := slices.IndexFunc(w.tasks, func(other *swarmv1.Task) bool { return other.GetId() == t.GetId() })
		w.tasks[at] = t
		w.report(t, stateRunning)
	}
	w.settle()
}

func (w *swarm) left() (nodes []string) {
	for _, t := range w.tasks {
		if t.GetDesiredState() == stateRunning {
			nodes = append(nodes, t.GetNodeId())
		}
	}
	slices.Sort(nodes)
	return nodes
}

func scale(to uint64) func(*swarmv1.ServiceSpec) {
	return func(s *swarmv1.ServiceSpec) { s.GetReplicated().Replicas = to }
}

func TestScaleDown_removesTasksFromTheNodeWithTheMost(t *testing.T) {
	w := newSwarm(t, replicated(6), "a", "b", "c")
	on(w, "a", "b", "a", "a", "b", "c")
	w.updateSpec(scale(4))
	w.settle()
	if got := w.left(); !slices.Equal(got, []string{"a", "a", "b", "c"}) && !slices.Equal(got, []string{"a", "b", "b", "c"}) {
		t.Errorf("the remaining tasks are on the nodes %v, want two on a or b and one on each other", got)
	}
	w.updateSpec(scale(3))
	w.settle()
	if got := w.left(); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("the remaining tasks are on the nodes %v, want one on each", got)
	}
}

func TestScaleDown_removesTasksThatDoNotRunFirst(t *testing.T) {
	w := newSwarm(t, replicated(4), "a", "b")
	on(w, "a", "a", "a", "b")
	w.report(w.of(4), stateFailed)
	w.updateSpec(scale(3))
	w.settle()
	if got := w.left(); !slices.Equal(got, []string{"a", "a", "a"}) {
		t.Errorf("the remaining tasks are on the nodes %v, want a three times", got)
	}
}

func TestScaleDown_keepsPlacementPreferences(t *testing.T) {
	spec := replicated(6)
	spec.Task.Placement = &swarmv1.Placement{Preferences: []*swarmv1.PlacementPreference{
		{Preference: &swarmv1.PlacementPreference_Spread{Spread: &swarmv1.SpreadOver{SpreadDescriptor: "node.labels.zone"}}},
	}}
	w := newSwarm(t, spec, "a1", "a2", "a3", "b1")
	for _, n := range w.nodes {
		n.Spec.Annotations = &swarmv1.Annotations{Labels: map[string]string{"zone": n.GetId()[:1]}}
	}
	on(w, "a1", "a2", "a3", "b1", "b1", "b1")
	w.updateSpec(scale(4))
	w.settle()
	if got := w.left(); got[1][:1] != "a" || got[2][:1] != "b" {
		t.Errorf("the remaining tasks are on the nodes %v, want two in each zone", got)
	}
}

func TestScaleDown_toZeroRemovesAllTasks(t *testing.T) {
	w := newSwarm(t, replicated(3), "a")
	w.work()
	w.report(w.of(1), stateFailed)
	w.updateSpec(scale(0))
	w.work()
	w.expect()
}

func TestScale_toABillionByMistakeCanBeUndone(t *testing.T) {
	for name, spec := range map[string]*swarmv1.ServiceSpec{"service": replicated(1e9), "job": job(1e9, 1e9), "job with a limit": job(1, 1e9)} {
		t.Run(name, func(t *testing.T) {
			w := newSwarm(t, spec, "a")
			if p := w.plan(); len(p.Changes) > maxNewSlots || len(p.Changes) < maxNewSlots && w.count(stateNew) != 1 {
				t.Errorf("the plan has %d steps, want %d", len(p.Changes), maxNewSlots)
			}
			if goesOn := w.again.Equal(w.now); goesOn != (len(w.tasks) == maxNewSlots) {
				t.Errorf("the next run is due immediately: %v, want %v", goesOn, !goesOn)
			}
		})
	}
}
