package reconciler

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestGlobal_hasATaskOnEachNode(t *testing.T) {
	w := newSwarm(t, global(), "a", "b")
	w.work()
	w.expect("0 a RUNNING/RUNNING", "0 b RUNNING/RUNNING")

	w.nodes = append(w.nodes, readyNode("c"))
	w.work()
	w.expect("0 a RUNNING/RUNNING", "0 b RUNNING/RUNNING", "0 c RUNNING/RUNNING")

	w.changeNode("a", drain)
	w.work()
	w.expect("0 a SHUTDOWN/SHUTDOWN", "0 b RUNNING/RUNNING", "0 c RUNNING/RUNNING")

	w.changeNode("a", activate)
	w.work()
	w.expect("0 a SHUTDOWN/SHUTDOWN", "0 a RUNNING/RUNNING", "0 b RUNNING/RUNNING", "0 c RUNNING/RUNNING")

	w.changeNode("a", nil)
	w.work()
	w.expect("0 b RUNNING/RUNNING", "0 c RUNNING/RUNNING")
}

func TestGlobal_leavesTasksOfANodeThatIsDownAsTheyAre(t *testing.T) {
	w := newSwarm(t, global(), "a", "b")
	w.work()
	w.changeNode("a", down)
	w.pass(time.Hour)
	w.changeNode("a", up)
	w.work()
	w.expect("0 a RUNNING/RUNNING", "0 b RUNNING/RUNNING")
}

func TestGlobal_replacesStoppedTasksOnceTheNodeIsBack(t *testing.T) {
	w := newSwarm(t, global(), "a")
	w.work()
	w.changeNode("a", down)
	w.report(w.of(0), stateOrphaned)
	w.work()
	w.expect("0 a RUNNING/ORPHANED")
	w.changeNode("a", up)
	w.work()
	w.expect("0 a SHUTDOWN/ORPHANED", "0 a RUNNING/RUNNING")
}

func TestGlobal_changesNothingOnAPausedNode(t *testing.T) {
	w := newSwarm(t, global(), "a", "b")
	w.work()
	w.changeNode("a", pause)
	w.updateSpec(newImage)
	for range 3 {
		w.work()
		w.pass(5 * time.Second)
	}
	w.expect("0 a RUNNING/RUNNING", "0 b SHUTDOWN/SHUTDOWN", "0 b RUNNING/RUNNING")
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "")
	w.changeNode("a", activate)
	w.work()
	w.expect("0 a SHUTDOWN/SHUTDOWN", "0 a RUNNING/RUNNING", "0 b SHUTDOWN/SHUTDOWN", "0 b RUNNING/RUNNING")
	w.pass(5 * time.Second)
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "")
}

func TestGlobal_runsWhereConstraintsAreMet(t *testing.T) {
	spec := global()
	constrain("node.labels.disk==ssd")(spec)
	w := newSwarm(t, spec, "a", "b")
	label := func(value string) func(*swarmv1.Node) {
		return func(n *swarmv1.Node) {
			n.Spec.Annotations = &swarmv1.Annotations{Labels: map[string]string{"disk": value}}
		}
	}
	w.changeNode("b", label("ssd"))
	w.work()
	w.expect("0 b RUNNING/RUNNING")
	w.changeNode("a", label("ssd"))
	w.changeNode("b", label("hdd"))
	w.work()
	w.expect("0 a RUNNING/RUNNING", "0 b SHUTDOWN/SHUTDOWN")
}

func TestGlobal_updatesNodeByNode(t *testing.T) {
	w := newSwarm(t, global(), "a", "b", "c")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.expect("0 a RUNNING/RUNNING", "0 a READY/NEW", "0 b RUNNING/RUNNING", "0 c RUNNING/RUNNING")
	w.work()
	if w.countUpdated() != 3 {
		t.Errorf("%d tasks have the new spec, want 3:\n%s", w.countUpdated(), w)
	}
}

func TestGlobal_startsFirstOnlyIfNoVolumeGetsTwoWriters(t *testing.T) {
	for source, overlaps := range map[string]bool{"data": false, "data-{{.Node.ID}}": false, "data-{{.Task.ID}}": true} {
		t.Run(source, func(t *testing.T) {
			spec := global()
			spec.Update = &swarmv1.UpdateConfig{Order: swarmv1.UpdateConfig_START_FIRST}
			spec.GetTask().GetContainer().Mounts = []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: source}}
			w := newSwarm(t, spec, "a")
			w.work()
			w.updateSpec(newImage)
			w.settle()
			if next := w.tasks[1]; (next.GetDesiredState() == swarmv1.TaskState_RUNNING) != overlaps {
				t.Errorf("while the old task runs, the new one is to be %v", next.GetDesiredState())
			}
		})
	}
}

func TestGlobal_pausesAnUpdateThatFailsOnANodeThatHasReturned(t *testing.T) {
	t.Run("after the update", func(t *testing.T) { testLateFailure(t, false) })
	t.Run("after another one without changes", func(t *testing.T) { testLateFailure(t, true) })
}

func testLateFailure(t *testing.T, clearsStatus bool) {
	spec := global()
	spec.Update = &swarmv1.UpdateConfig{Parallelism: 1, FailureAction: swarmv1.UpdateConfig_ROLLBACK}
	w := newSwarm(t, spec, "a", "b", "c")
	w.work()
	last := w.of(0, "c")
	w.changeNode("b", down)
	w.changeNode("c", down)
	w.updateSpec(newImage)
	w.work()
	w.pass(time.Hour)
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "update completed, but 2 of 3")
	if clearsStatus {
		w.service.UpdateStatus = nil
	}

	w.changeNode("b", up)
	w.changeNode("c", up)
	w.settle()
	w.expectUpdate(swarmv1.UpdateStatus_UPDATING, extension.MessageRemainingNodes)
	w.report(w.tasks[len(w.tasks)-1], stateFailed)
	w.pass(time.Hour)
	w.expectUpdate(swarmv1.UpdateStatus_PAUSED, "update paused")
	if w.of(0, "c").GetId() != last.GetId() || w.stopped(last) {
		t.Errorf("the update has gone on:\n%s", w)
	}
}
