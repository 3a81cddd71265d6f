package reconciler

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestReconcile_createsATaskForEachReplica(t *testing.T) {
	w := newSwarm(t, replicated(3), "a", "b", "c")
	w.settle()
	w.expect("1 - RUNNING/NEW", "2 - RUNNING/NEW", "3 - RUNNING/NEW")
	w.work()
	w.expect("1 a RUNNING/RUNNING", "2 b RUNNING/RUNNING", "3 c RUNNING/RUNNING")
}

func TestReconcile_fillsTheLowestFreeSlots(t *testing.T) {
	w := newSwarm(t, replicated(3), "a", "b", "c")
	w.work()
	w.report(w.of(2), stateFailed)
	w.updateSpec(func(s *swarmv1.ServiceSpec) { s.GetReplicated().Replicas = 2 })
	w.work()
	w.expect("1 a RUNNING/RUNNING", "3 c RUNNING/RUNNING")
	w.updateSpec(func(s *swarmv1.ServiceSpec) { s.GetReplicated().Replicas = 4 })
	w.work()
	w.expect("1 a RUNNING/RUNNING", "2 b RUNNING/RUNNING", "3 c RUNNING/RUNNING", "4 a RUNNING/RUNNING")
}

func TestReconcile_replacesAFailedTaskAfterTheDelay(t *testing.T) {
	w := newSwarm(t, replicated(1), "a")
	w.work()
	w.pass(time.Minute)
	w.report(w.of(1), stateFailed)
	w.settle()
	w.expect("1 a SHUTDOWN/FAILED", "1 - READY/NEW")
	w.work()
	w.expect("1 a SHUTDOWN/FAILED", "1 a READY/READY")
	w.pass(4999 * time.Millisecond)
	w.expect("1 a SHUTDOWN/FAILED", "1 a READY/READY")
	w.pass(time.Millisecond)
	w.work()
	w.expect("1 a SHUTDOWN/FAILED", "1 a RUNNING/RUNNING")
}

func TestReconcile_replacesTasksOfALostNodeAtOnce(t *testing.T) {
	w := newSwarm(t, replicated(2), "a", "b")
	w.work()
	w.changeNode("a", down)
	w.work()
	w.expect("1 a SHUTDOWN/RUNNING", "1 b RUNNING/RUNNING", "2 b RUNNING/RUNNING")
	w.changeNode("a", up)
	w.work()
	w.expect("1 a SHUTDOWN/SHUTDOWN", "1 b RUNNING/RUNNING", "2 b RUNNING/RUNNING")
}

func TestReconcile_endsAllTasksOfARemovedService(t *testing.T) {
	w := newSwarm(t, replicated(4), "a", "b", "c")
	w.work()
	w.changeNode("a", down)
	w.changeNode("b", nil)
	w.service = nil
	w.settle()
	w.expect("1 a REMOVE/RUNNING", "3 c REMOVE/RUNNING", "4 a REMOVE/RUNNING")
	w.work()
	w.expect("1 a REMOVE/RUNNING", "4 a REMOVE/RUNNING")
	w.changeNode("a", up)
	w.work()
	w.expect()
}

func TestReconcile_runsATaskOnEachNode(t *testing.T) {
	w := newSwarm(t, global(), "a", "b")
	w.work()
	w.expect("0 a RUNNING/RUNNING", "0 b RUNNING/RUNNING")
}
