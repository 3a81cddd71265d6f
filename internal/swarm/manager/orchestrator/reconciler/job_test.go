package reconciler

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// finish completes up to n running tasks of a job.
func (w *swarm) finish(n int) {
	for _, t := range w.tasks {
		if tasks.Running(t) && n > 0 {
			w.report(t, stateComplete)
			n--
		}
	}
	w.work()
}

func (w *swarm) count(state swarmv1.TaskState) (n int) {
	for _, t := range w.tasks {
		if t.GetStatus().GetState() == state {
			n++
		}
	}
	return n
}

func (w *swarm) expectJob(running, complete int) {
	w.t.Helper()
	if w.count(stateRunning) != running || w.count(stateComplete) != complete {
		w.t.Fatalf("want %d running and %d complete:\n%s", running, complete, w)
	}
}

func TestJob_keepsToItsConcurrencyUntilComplete(t *testing.T) {
	w := newSwarm(t, job(2, 5), "a", "b")
	w.settle()
	w.expect("0 - COMPLETE/NEW", "1 - COMPLETE/NEW")
	w.work()
	w.finish(1)
	w.expectJob(2, 1)
	w.finish(2)
	w.expectJob(2, 3)
	w.finish(2)
	w.expectJob(0, 5)
	w.pass(time.Hour)
	w.expectJob(0, 5)
}

func TestJob_retriesOnlyFailedTasks(t *testing.T) {
	w := newSwarm(t, job(1, 2), "a")
	w.work()
	w.pass(time.Minute)
	w.report(w.of(0), stateFailed)
	w.work()
	w.expect("0 a SHUTDOWN/FAILED", "0 a READY/READY")
	w.pass(5 * time.Second)
	w.work()
	w.expect("0 a SHUTDOWN/FAILED", "0 a COMPLETE/RUNNING")
	w.finish(1)
	w.expect("0 a SHUTDOWN/FAILED", "0 a COMPLETE/COMPLETE", "1 a COMPLETE/RUNNING")
}

func TestJob_runsAgain(t *testing.T) {
	w := newSwarm(t, job(2, 2), "a")
	w.work()
	w.finish(1)
	w.updateSpec(func(*swarmv1.ServiceSpec) {})
	w.settle()
	w.expect("0 a COMPLETE/COMPLETE", "0 - COMPLETE/NEW", "1 a SHUTDOWN/RUNNING", "1 - READY/NEW")
	w.work()
	w.expectJob(2, 1)
	w.finish(2)
	w.expect("0 a COMPLETE/COMPLETE", "0 a COMPLETE/COMPLETE", "1 a SHUTDOWN/SHUTDOWN", "1 a COMPLETE/COMPLETE")
}

func TestJob_keepsPreviousRunsWithinTheHistoryLimit(t *testing.T) {
	for limit, want := range map[int64]int{-1: 9, 5: 5, 1: 1, 0: 1} {
		w := newSwarm(t, job(2, 2), "a")
		w.cluster = &swarmv1.Cluster{Spec: &swarmv1.ClusterSpec{Orchestration: &swarmv1.OrchestrationConfig{TaskHistoryRetentionLimit: limit}}}
		for range 9 {
			w.updateSpec(func(*swarmv1.ServiceSpec) {})
			w.work()
			w.finish(2)
		}
		if got := w.count(stateComplete); got != 2*want || !tasks.InRun(w.service, w.of(0)) {
			t.Errorf("history limit %d: got %d completed tasks, want %d including the newest:\n%s", limit, got, 2*want, w)
		}
		w.updateSpec(func(s *swarmv1.ServiceSpec) { s.GetReplicatedJob().TotalCompletions = 1 })
		w.work()
		w.finish(1)
		if got := w.count(stateComplete); limit >= 0 && got != want {
			t.Errorf("history limit %d: got %d completed tasks after the removal of a slot, want %d:\n%s", limit, got, want, w)
		}
	}
}

func TestJob_onEachNodeCompletesOnce(t *testing.T) {
	w := newSwarm(t, globalJob(), "a", "b")
	w.work()
	w.finish(2)
	w.expect("0 a COMPLETE/COMPLETE", "0 b COMPLETE/COMPLETE")
	w.changeNode("a", drain)
	w.work()
	w.changeNode("a", activate)
	w.work()
	w.expect("0 a COMPLETE/COMPLETE", "0 b COMPLETE/COMPLETE")
}

func TestJob_onEachNodeRunsOnNewNodesToo(t *testing.T) {
	w := newSwarm(t, globalJob(), "a")
	w.work()
	w.finish(1)
	w.nodes = append(w.nodes, readyNode("b"))
	w.work()
	w.expect("0 a COMPLETE/COMPLETE", "0 b COMPLETE/RUNNING")
}

func TestJob_continuesWhenItsConcurrencyIsLowered(t *testing.T) {
	w := newSwarm(t, job(4, 6), "a")
	w.work()
	w.service = store.Copy(w.service)
	w.service.Spec = job(2, 6)
	w.work()
	w.expectJob(4, 0)
	w.finish(2)
	w.expectJob(2, 2)
	w.finish(1)
	w.expectJob(2, 3)
}

func TestJob_keepsNoMoreHistoryThanServices(t *testing.T) {
	w := newSwarm(t, job(1, 1), "a")
	for range 12 {
		w.work()
		w.report(w.of(0), stateFailed)
		w.pass(time.Minute)
	}
	w.work()
	w.finish(1)
	if len(w.tasks) != 5 || w.count(stateComplete) != 1 {
		t.Errorf("%d tasks are left, want 5 with the one that completed:\n%s", len(w.tasks), w)
	}
}

func TestJob_dropsAReplacementThatHasNotStartedIfTheLostTaskSucceeds(t *testing.T) {
	w := newSwarm(t, job(1, 1), "a")
	w.work()
	lost := w.of(0)
	w.changeNode("a", down)
	w.settle()
	w.expect("0 a SHUTDOWN/RUNNING", "0 - COMPLETE/NEW")

	w.changeNode("a", up)
	w.report(lost, swarmv1.TaskState_COMPLETE)
	w.settle()
	w.expect("0 a COMPLETE/COMPLETE")
}
