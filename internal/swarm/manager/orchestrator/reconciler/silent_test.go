package reconciler

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// withSilentNode returns a swarm in which the only node has run the task t001, and is down now.
func withSilentNode(t *testing.T, spec *swarmv1.ServiceSpec) *swarm {
	w := newSwarm(t, spec, "a")
	w.work()
	w.pass(time.Minute)
	w.changeNode("a", down)
	w.work()
	return w
}

func triedOnce(spec *swarmv1.ServiceSpec) *swarmv1.ServiceSpec {
	spec.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE}
	return spec
}

func TestSilentTask_staysIfItsNodeReturnsBeforeItsReplacementStarts(t *testing.T) {
	for state, stays := range map[swarmv1.TaskState]bool{
		stateNew: true, stateAssigned: true, stateReady: true, stateRejected: true,
		swarmv1.TaskState_STARTING: false, stateRunning: false, stateFailed: false,
	} {
		t.Run(state.String(), func(t *testing.T) {
			w := withSilentNode(t, replicated(1))
			w.expect("1 a SHUTDOWN/RUNNING", "1 - RUNNING/NEW")
			w.nodes = append(w.nodes, readyNode("b"))
			if state != stateNew {
				w.report(w.of(1), state).NodeId = "b"
			}
			w.pass(time.Hour)
			if got := extension.StopDeferred(w.tasks[0]); got != stays {
				t.Errorf("the stop is deferred: %t, want %t", got, stays)
			}
			w.changeNode("a", up)
			w.work()
			if got := w.tasks[0].GetDesiredState() == stateRunning; got != stays {
				t.Errorf("the task stays: %t, want %t:\n%s", got, stays, w)
			}
		})
	}
}

func TestSilentTask_staysWithoutARestartPolicy(t *testing.T) {
	w := withSilentNode(t, triedOnce(replicated(1)))
	w.changeNode("a", up)
	w.work()
	w.expect("1 a RUNNING/RUNNING")
}

func TestSilentTask_isNotShownAsRunningAfterAPowerCut(t *testing.T) {
	w := withSilentNode(t, replicated(1))
	w.changeNode("a", up)
	in := w.input()
	in.Confirmed = func(*swarmv1.Task) bool { return false }
	if plan := Reconcile(in); len(plan.Changes) > 0 || !plan.RequeueAt.After(w.now) {
		t.Errorf("before the node has reported, the plan is %+v", plan)
	}
	w.report(w.tasks[0], stateFailed)
	w.work()
	w.expect("1 a SHUTDOWN/FAILED", "1 a RUNNING/RUNNING")
}

func TestSilentTask_isGivenUpWhenItsDataGetsAnotherHome(t *testing.T) {
	w := withSilentNode(t, replicated(1))
	in := w.input()
	in.Displaced = func(t *swarmv1.Task) bool { return t.GetNodeId() == "a" }
	for _, change := range Reconcile(in).Changes {
		w.applyStep(change)
	}
	w.changeNode("a", up)
	w.settle()
	w.expect("1 a SHUTDOWN/RUNNING", "1 - RUNNING/NEW")
}

func TestSilentTask_getsTheUpdateThatItHasMissed(t *testing.T) {
	w := withSilentNode(t, replicated(1))
	w.updateSpec(func(s *swarmv1.ServiceSpec) { s.GetTask().GetContainer().Image = "web:2" })
	w.pass(time.Minute)
	w.changeNode("a", up)
	w.settle()
	w.expect("1 a RUNNING/RUNNING", "1 - READY/NEW")
	w.work()
	w.expect("1 a SHUTDOWN/SHUTDOWN", "1 a RUNNING/RUNNING")
}

func TestSilentTask_ofAJobThatIsTriedOnceIsAwaitedUntilItsNodeIsDrained(t *testing.T) {
	w := withSilentNode(t, triedOnce(job(1, 1)))
	w.pass(time.Hour)
	w.expect("0 a COMPLETE/RUNNING")
	w.changeNode("a", drain)
	w.settle()
	w.expect("0 a SHUTDOWN/RUNNING")
}
