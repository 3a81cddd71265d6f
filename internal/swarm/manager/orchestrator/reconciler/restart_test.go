package reconciler

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func restarting(p *swarmv1.RestartPolicy) *swarmv1.ServiceSpec {
	s := replicated(1)
	s.Task.Restart = p
	return s
}

func TestRestart_conditions(t *testing.T) {
	const none, onFailure, always = swarmv1.RestartPolicy_NONE, swarmv1.RestartPolicy_ON_FAILURE, swarmv1.RestartPolicy_ANY
	for _, c := range []struct {
		condition swarmv1.RestartPolicy_RestartCondition
		ended     swarmv1.TaskState
		follows   bool
	}{
		{none, stateFailed, false}, {none, stateComplete, false}, {none, stateRejected, false},
		{onFailure, stateFailed, true}, {onFailure, stateComplete, false}, {onFailure, stateRejected, true}, {onFailure, stateOrphaned, true},
		{always, stateFailed, true}, {always, stateComplete, true}, {always, stateRejected, true},
	} {
		t.Run(fmt.Sprint(c.condition, " after ", c.ended), func(t *testing.T) {
			w := newSwarm(t, restarting(&swarmv1.RestartPolicy{Condition: c.condition}), "a")
			w.work()
			w.report(w.of(1), c.ended)
			for range 3 {
				w.settle()
				w.pass(time.Minute)
			}
			if got := len(w.tasks) == 2; got != c.follows {
				t.Errorf("the task was restarted: %v, want %v:\n%s", got, c.follows, w)
			}
			if w.tasks[0].GetDesiredState() != stateShutdown {
				t.Error("the ended task's desired state is not SHUTDOWN")
			}
		})
	}
}

func TestRestart_waitsUntilTheOldTaskHasStoppedButNotForEver(t *testing.T) {
	w := newSwarm(t, replicated(1), "a", "b")
	w.work()
	w.changeNode("a", drain)
	w.settle()
	w.advance(w.of(1))
	w.settle()
	w.expect("1 a SHUTDOWN/RUNNING", "1 b READY/READY")
	w.pass(59 * time.Second)
	w.expect("1 a SHUTDOWN/RUNNING", "1 b READY/READY")
	w.pass(time.Second)
	w.expect("1 a SHUTDOWN/RUNNING", "1 b RUNNING/READY")
}

func TestRestart_startsAsSoonAsADrainedTaskHasStopped(t *testing.T) {
	w := newSwarm(t, replicated(1), "a", "b")
	w.work()
	w.changeNode("a", drain)
	w.settle()
	w.advance(w.of(1))
	w.settle()
	w.report(w.tasks[0], stateShutdown)
	w.settle()
	w.expect("1 a SHUTDOWN/SHUTDOWN", "1 b RUNNING/READY")
}

func TestRestart_doesNotWaitForANodeThatGoesDownMeanwhile(t *testing.T) {
	w := newSwarm(t, replicated(1), "a", "b")
	w.work()
	w.changeNode("a", drain)
	w.settle()
	w.advance(w.of(1))
	w.settle()
	w.changeNode("a", down)
	w.settle()
	w.expect("1 a SHUTDOWN/RUNNING", "1 b RUNNING/READY")
}

func TestRestart_movesFailedTasksFromADrainedNodeAtOnce(t *testing.T) {
	w := newSwarm(t, replicated(1), "a", "b")
	w.work()
	w.changeNode("a", drain)
	w.report(w.of(1), stateFailed)
	w.settle()
	w.expect("1 a SHUTDOWN/FAILED", "1 - RUNNING/NEW")
}

func TestRestart_attempts(t *testing.T) {
	for _, c := range []struct {
		name    string
		policy  *swarmv1.RestartPolicy
		every   time.Duration
		tasks   int // after ten failures, or fewer if the policy stops earlier
		history int64
	}{
		{"as many as allowed", &swarmv1.RestartPolicy{MaxAttempts: 3, Delay: seconds(0)}, 10 * time.Second, 4, 5},
		{"more than the history would keep", &swarmv1.RestartPolicy{MaxAttempts: 7, Delay: seconds(0)}, 10 * time.Second, 8, 2},
		{"without a limit", &swarmv1.RestartPolicy{Delay: seconds(0)}, 10 * time.Second, 11, 5},
		{"within the window only", &swarmv1.RestartPolicy{MaxAttempts: 2, Delay: seconds(0), Window: seconds(15)}, 10 * time.Second, 11, 5},
		{"too many within the window", &swarmv1.RestartPolicy{MaxAttempts: 2, Delay: seconds(0), Window: seconds(25)}, 10 * time.Second, 3, 5},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.policy.Condition = swarmv1.RestartPolicy_ANY
			w := newSwarm(t, restarting(c.policy), "a", "b")
			w.cluster.Spec.Orchestration.TaskHistoryRetentionLimit = c.history
			for range 10 {
				w.work()
				w.pass(c.every)
				if !tasks.Running(w.of(1)) {
					break
				}
				w.report(w.of(1), stateFailed)
			}
			w.work()
			w.pass(time.Hour)
			w.work()
			if w.names != c.tasks {
				t.Errorf("%d tasks were created, want %d:\n%s", w.names, c.tasks, w)
			}
		})
	}
}

// Ten million attempts must not need ten million tasks in the history.
func TestRestart_needsNoHistoryToCount(t *testing.T) {
	for _, window := range []int{0, 30} {
		w := newSwarm(t, restarting(&swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, MaxAttempts: 10_000_000, Delay: seconds(10), Window: seconds(window)}), "a")
		for range 50 {
			w.work()
			w.report(w.of(1), stateFailed)
			w.pass(10 * time.Second)
		}
		w.work()
		if len(w.tasks) > 5 {
			t.Errorf("restart window %d s: got %d tasks, want at most 5:\n%s", window, len(w.tasks), w)
		}
	}
}

func TestRestart_countsNoMovesAsAttempts(t *testing.T) {
	w := newSwarm(t, restarting(&swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, MaxAttempts: 1, Delay: seconds(0)}), "a", "b")
	for range 5 {
		w.work()
		on := w.of(1).GetNodeId()
		w.changeNode(on, drain)
		w.work()
		w.changeNode(on, activate)
	}
	if !tasks.Running(w.of(1)) {
		t.Errorf("no task runs after 5 moves, which must not count as restart attempts:\n%s", w)
	}
}

func TestRestart_ofAServiceWithANewSpecCountsAnew(t *testing.T) {
	w := newSwarm(t, restarting(&swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, MaxAttempts: 1, Delay: seconds(0)}), "a")
	for range 2 {
		w.work()
		w.pass(time.Second)
		w.report(w.of(1), stateFailed)
	}
	w.work()
	w.expect("1 a SHUTDOWN/FAILED", "1 a SHUTDOWN/FAILED")
	w.updateSpec(newImage)
	w.work()
	w.expect("1 a SHUTDOWN/FAILED", "1 a SHUTDOWN/FAILED", "1 a RUNNING/RUNNING")
}

func TestRestart_continuesAfterALeaderChange(t *testing.T) {
	w := newSwarm(t, replicated(1), "a")
	w.work()
	w.pass(time.Minute)
	w.report(w.of(1), stateFailed)
	w.settle()
	w.now = w.now.Add(3 * time.Second)
	clear(w.ran)
	w.again = time.Time{} // all state that a leader had in memory
	w.plan()
	if left := w.again.Sub(w.now); left != 2*time.Second {
		t.Errorf("the new leader waits for %v, want the rest of the 5 s delay", left)
	}
}

func TestRestart_toleratesAWrongClockOfThePreviousLeader(t *testing.T) {
	w := newSwarm(t, replicated(1), "a")
	w.work()
	w.pass(time.Minute)
	w.report(w.of(1), stateFailed)
	w.settle()
	w.now = w.now.Add(-time.Hour)
	w.settle()
	w.expect("1 a SHUTDOWN/FAILED", "1 - RUNNING/NEW")
}

func TestHistory_keepsTheNewestTasksOfASlot(t *testing.T) {
	for _, c := range []struct {
		limit int64
		tasks int
	}{{5, 5}, {1, 1}, {0, 1}, {-1, 13}} {
		for name, spec := range map[string]*swarmv1.ServiceSpec{"slot": replicated(1), "node": global()} {
			t.Run(fmt.Sprint(c.limit, " for a ", name), func(t *testing.T) {
				w := newSwarm(t, spec, "a")
				w.cluster.Spec.Orchestration.TaskHistoryRetentionLimit = c.limit
				for range 12 {
					w.work()
					w.report(w.tasks[len(w.tasks)-1], stateFailed)
					w.pass(time.Minute)
				}
				w.work()
				if len(w.tasks) != c.tasks || !tasks.Running(w.tasks[len(w.tasks)-1]) {
					t.Errorf("%d tasks remain, want %d:\n%s", len(w.tasks), c.tasks, w)
				}
			})
		}
	}
}

func TestHistory_keepsACrashLongerThanMovesThatFailedBeforeIt(t *testing.T) {
	w := newSwarm(t, replicated(1), "a", "b")
	w.work()
	served := w.of(1)
	for i := range defaultHistoryLimit - 1 {
		w.pass(time.Minute)
		move := swarmv1.Shallow(served)
		move.Id, move.NodeId, move.DesiredState = fmt.Sprint("move", i), "b", swarmv1.TaskState_SHUTDOWN
		move.Meta = &swarmv1.Meta{CreatedAt: timestamppb.New(w.now)}
		w.tasks = append(w.tasks, move)
		w.report(move, stateFailed)
	}
	w.pass(time.Minute)
	w.report(served, stateFailed)
	w.pass(time.Minute)
	w.work()
	isCrash := func(task *swarmv1.Task) bool { return task.GetId() == served.GetId() }
	if len(w.tasks) != defaultHistoryLimit || !slices.ContainsFunc(w.tasks, isCrash) {
		t.Errorf("the crash is gone, or the history is too long:\n%s", w)
	}
}

func TestRestart_delaysTasksThatCannotBePrepared(t *testing.T) {
	for _, c := range []struct {
		name  string
		delay int
		most  int // in ten seconds
	}{{"after five seconds", 5, 3}, {"without a delay", 0, 8}} {
		t.Run(c.name, func(t *testing.T) {
			w := newSwarm(t, restarting(&swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, Delay: seconds(c.delay)}), "a")
			for range 10_000 {
				w.settle()
				for _, task := range w.tasks {
					if task.GetStatus().GetState() == stateNew {
						w.report(task, stateRejected) // the image does not exist
					}
				}
				w.now = w.now.Add(time.Millisecond)
			}
			if w.names > c.most || w.names < 2 {
				t.Errorf("%d tasks were created, want at most %d", w.names, c.most)
			}
		})
	}
}

func TestRestart_waitsForTheTaskOfAScaledDownSlot(t *testing.T) {
	w := newSwarm(t, replicated(1), "a")
	w.work()
	w.updateSpec(scale(0))
	w.settle()
	w.updateSpec(scale(1))
	w.settle()
	w.expect("1 a REMOVE/RUNNING", "1 - READY/NEW")
	w.work()
	w.expect("1 a RUNNING/RUNNING")
}

func TestRestart_backsOffWhenTasksEndEarly(t *testing.T) {
	for _, history := range []int64{0, 5} {
		w := newSwarm(t, restarting(&swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, Delay: seconds(0)}), "a")
		w.cluster.Spec.Orchestration.TaskHistoryRetentionLimit = history
		w.work()
		w.pass(time.Hour)
		fail := func() time.Duration {
			w.report(w.of(1), stateFailed)
			at := w.now
			for w.settle(); w.of(1).GetDesiredState() != stateRunning; w.settle() {
				w.now = w.again
			}
			w.work()
			return w.now.Sub(at)
		}
		var pauses []time.Duration
		for range 8 {
			pauses = append(pauses, fail())
		}
		if pauses[0] != 0 || pauses[1] != 0 || pauses[7] != 5*time.Second {
			t.Errorf("history limit %d: got the restart delays %v, want none for the first two and 5s for the last", history, pauses)
		}
		w.pass(time.Minute)
		if again := fail(); again != 0 {
			t.Errorf("a task that failed after a minute is restarted after %v, want no delay", again)
		}
	}
}

func TestRestart_replacesEvictedTasksAtOnceAndCountsNoFailure(t *testing.T) {
	w := newSwarm(t, restarting(&swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, MaxAttempts: 1}), "a", "b")
	for range 4 {
		w.work()
		evicted := w.report(w.of(1), stateRejected)
		evicted.Status.Message = extension.MessageEvicted
		w.settle()
		if next := w.of(1); next == evicted || next.GetDesiredState() != stateRunning {
			t.Fatalf("an evicted task was not replaced immediately:\n%s", w)
		}
	}
}

// A database that is slow to stop must not share its files with its replacement.
func TestRestart_waitsForTheStopGracePeriod(t *testing.T) {
	spec := replicated(1)
	spec.Task.GetContainer().StopGracePeriod = seconds(600)
	w := newSwarm(t, spec, "a", "b")
	w.work()
	w.changeNode("a", drain)
	w.settle()
	w.advance(w.of(1))
	w.pass(10 * time.Minute)
	w.expect("1 a SHUTDOWN/RUNNING", "1 b READY/READY")
	w.pass(time.Minute)
	w.expect("1 a SHUTDOWN/RUNNING", "1 b RUNNING/READY")
}

func TestRestart_countsAnewWhenASpecComesBack(t *testing.T) {
	for _, history := range []int64{1, 5} {
		w := newSwarm(t, restarting(&swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_ANY, MaxAttempts: 1, Delay: seconds(0)}), "a")
		w.cluster.Spec.Orchestration.TaskHistoryRetentionLimit = history
		failTwice := func() {
			for range 2 {
				w.work()
				w.pass(time.Second)
				w.report(w.of(1), stateFailed)
			}
			w.work()
		}
		failTwice()
		before := w.service
		w.updateSpec(newImage)
		failTwice()
		w.service = store.Copy(before)
		w.work()
		w.pass(time.Second)
		if !tasks.Running(w.of(1)) || w.names != 5 {
			t.Errorf("history limit %d: the task was not restarted after a return to the previous spec:\n%s", history, w)
		}
	}
}
