package reconciler

import (
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// move starts a second task in the slot of a running one, as the scheduler does.
func (w *swarm) move(slot uint64, to string) *swarmv1.Task {
	from := w.of(slot)
	t := tasks.New(w.cluster, w.service, slot, to, w.now)
	t.Id, t.Meta = "tmoved", &swarmv1.Meta{CreatedAt: timestamppb.New(w.now)}
	t.Annotations = &swarmv1.Annotations{Indices: []*swarmv1.IndexEntry{{Key: "skep.moves", Val: from.GetId()}}}
	w.tasks = append(w.tasks, t)
	w.settle()
	return t
}

func TestMove_stopsTheOldTaskWhenTheNewOneIsReady(t *testing.T) {
	w := newSwarm(t, replicated(1), "a")
	w.work()
	w.nodes = append(w.nodes, newSwarm(t, replicated(1), "b").nodes...)
	moved := w.move(1, "b")
	for _, state := range []swarmv1.TaskState{stateAssigned, stateReady} {
		moved = w.report(moved, state)
		w.settle()
		w.expect("1 a RUNNING/RUNNING", "1 b RUNNING/"+state.String())
	}
	w.says = extension.Awaited.Message()
	moved = w.report(moved, stateRunning)
	w.settle()
	w.expect("1 a RUNNING/RUNNING", "1 b RUNNING/RUNNING")
	w.says = extension.Ready.Message()
	w.report(moved, stateRunning)
	w.settle()
	w.expect("1 a SHUTDOWN/RUNNING", "1 b RUNNING/RUNNING")
}

func TestMove_givesUp(t *testing.T) {
	for name, test := range map[string]struct {
		do   func(*swarm, *swarmv1.Task)
		want []string
	}{
		"no room":              {func(w *swarm, moved *swarmv1.Task) { w.report(moved, swarmv1.TaskState_PENDING) }, []string{"1 a RUNNING/RUNNING"}},
		"it fails":             {func(w *swarm, moved *swarmv1.Task) { w.report(moved, stateFailed) }, []string{"1 a RUNNING/RUNNING", "1 b SHUTDOWN/FAILED"}},
		"the new node is down": {func(w *swarm, moved *swarmv1.Task) { w.report(moved, stateReady); w.changeNode("b", down) }, []string{"1 a RUNNING/RUNNING", "1 b SHUTDOWN/READY"}},
		"the old node is down": {func(w *swarm, moved *swarmv1.Task) { w.report(moved, stateReady); w.changeNode("a", down) }, []string{"1 a SHUTDOWN/RUNNING", "1 b RUNNING/READY"}},
		"an update": {func(w *swarm, moved *swarmv1.Task) {
			w.report(moved, stateReady)
			w.updateSpec(func(s *swarmv1.ServiceSpec) { s.GetTask().GetContainer().Image = "web:2" })
		}, []string{"1 a RUNNING/RUNNING", "1 - READY/NEW", "1 b SHUTDOWN/READY"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSwarm(t, replicated(1), "a", "b")
			w.work()
			test.do(w, w.move(1, "b"))
			w.settle()
			w.expect(test.want...)
		})
	}
}
