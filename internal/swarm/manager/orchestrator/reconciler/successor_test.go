package reconciler

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// prepare lets the newest task of a slot get a node and become READY.
func (w *swarm) prepare(slot uint64) {
	w.t.Helper()
	w.settle()
	w.advance(w.of(slot))
	w.settle()
}

// preparingSwarm returns a service with one running task, and with a successor that pulls its image on b.
func preparingSwarm(t *testing.T, action swarmv1.UpdateConfig_FailureAction) *swarm {
	w := newSwarm(t, updating(1, &swarmv1.UpdateConfig{Parallelism: 1, FailureAction: action}), "a", "b")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.report(w.of(1), swarmv1.TaskState_PREPARING).NodeId = "b"
	w.settle()
	return w
}

func TestSuccessor_waitsForTheStopHoweverLongItWasPrepared(t *testing.T) {
	w := preparingSwarm(t, swarmv1.UpdateConfig_PAUSE)
	w.pass(time.Hour)
	w.expect("1 a RUNNING/RUNNING", "1 b READY/PREPARING")
	w.prepare(1)
	w.pass(stopTimeoutMargin - time.Second)
	w.expect("1 a SHUTDOWN/RUNNING", "1 b READY/READY")
	w.pass(time.Second)
	w.expect("1 a SHUTDOWN/RUNNING", "1 b RUNNING/READY")
}

func TestSuccessor_thatIsRejectedCostsNothing(t *testing.T) {
	for action, want := range map[swarmv1.UpdateConfig_FailureAction]swarmv1.UpdateStatus_UpdateState{
		swarmv1.UpdateConfig_PAUSE:    swarmv1.UpdateStatus_PAUSED,
		swarmv1.UpdateConfig_ROLLBACK: swarmv1.UpdateStatus_ROLLBACK_COMPLETED,
	} {
		w := preparingSwarm(t, action)
		w.pass(time.Minute)
		w.report(w.of(1), stateRejected)
		w.pass(time.Minute)
		w.expectUpdate(want, "")
		w.expect("1 a RUNNING/RUNNING", "1 b SHUTDOWN/REJECTED")
	}
}

func TestSuccessor_isRetriedWithinTheParallelism(t *testing.T) {
	config := &swarmv1.UpdateConfig{Parallelism: 1, FailureAction: swarmv1.UpdateConfig_CONTINUE}
	w := newSwarm(t, updating(2, config), "a")
	w.work()
	first, second := w.of(1), w.of(2)
	w.updateSpec(newImage)
	for range 10 { // more than the history has
		for slot := range uint64(2) {
			w.pass(time.Minute)
			w.report(w.of(slot+1), stateRejected)
		}
	}
	w.pass(time.Minute)
	w.prepare(1)
	w.prepare(2)
	if !w.stopped(first) || w.stopped(second) {
		t.Fatalf("want only the first old task stopped:\n%s", w)
	}
	if w.work(); w.countUpdated() != 2 {
		t.Fatalf("the update has not reached both slots:\n%s", w)
	}
}

func TestSuccessor_whileItIsPrepared(t *testing.T) {
	for name, c := range map[string]struct {
		event func(*swarm)
		want  []string
	}{
		"the old task crashes": {
			func(w *swarm) { w.report(w.tasks[0], stateFailed) },
			[]string{"1 a SHUTDOWN/FAILED", "1 b RUNNING/PREPARING"},
		},
		"the old task's node is lost": {
			func(w *swarm) { w.changeNode("a", down) },
			[]string{"1 a SHUTDOWN/RUNNING", "1 b RUNNING/PREPARING"},
		},
		"the old task's node is drained": {
			func(w *swarm) { w.changeNode("a", drain) },
			[]string{"1 a RUNNING/RUNNING", "1 b READY/PREPARING"},
		},
		"a user removes the old task": {
			func(w *swarm) {
				w.tasks[0].DesiredState, w.tasks[0].Meta.UpdatedAt = stateRemove, timestamppb.New(w.now)
			},
			[]string{"1 a REMOVE/RUNNING", "1 b READY/PREPARING"},
		},
		"its own node is lost": {
			func(w *swarm) { w.changeNode("b", down) },
			[]string{"1 a RUNNING/RUNNING", "1 b SHUTDOWN/PREPARING", "1 - READY/NEW"},
		},
		"another update begins": {
			func(w *swarm) { w.updateSpec(newImage) },
			[]string{"1 a RUNNING/RUNNING", "1 b SHUTDOWN/PREPARING", "1 - READY/NEW"},
		},
		"the update is taken back": {
			func(w *swarm) {
				w.updateSpec(func(s *swarmv1.ServiceSpec) { s.GetTask().GetContainer().Image = "web:1" })
			},
			[]string{"1 a RUNNING/RUNNING", "1 b SHUTDOWN/PREPARING"},
		},
		"the update pauses": {
			func(w *swarm) { w.service.UpdateStatus.State = swarmv1.UpdateStatus_PAUSED },
			[]string{"1 a RUNNING/RUNNING", "1 b SHUTDOWN/PREPARING"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := preparingSwarm(t, swarmv1.UpdateConfig_PAUSE)
			w.pass(time.Hour)
			c.event(w)
			w.settle()
			w.expect(c.want...)
		})
	}
}

func TestSuccessor_withoutAnAddressGetsThatOfItsPredecessor(t *testing.T) {
	for full, stops := range map[string]bool{"back": true, "front": false} {
		w := newSwarm(t, replicated(1), "a")
		w.work()
		old := w.of(1)
		back := &swarmv1.Network{Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: "back"}}}
		old.Networks = []*swarmv1.NetworkAttachment{{Network: back}}
		w.updateSpec(newImage)
		w.settle()
		w.report(w.of(1), swarmv1.TaskState_PENDING).Status.Err = extension.NetworkFullError(full, "10.0.0.0/29").Error()
		if w.settle(); w.stopped(old) != stops {
			t.Errorf("%s is full, and the old task was stopped: %v, want %v", full, !stops, stops)
		}
	}
}

func TestSuccessor_thatWasRolledBackDoesNotCauseARestart(t *testing.T) {
	spec := updating(1, &swarmv1.UpdateConfig{FailureAction: swarmv1.UpdateConfig_ROLLBACK})
	spec.Task.Restart.Condition = swarmv1.RestartPolicy_NONE
	w := newSwarm(t, spec, "a")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.report(w.of(1), stateRejected)
	w.pass(time.Minute)
	w.report(w.tasks[0], stateComplete)
	w.pass(time.Minute)
	w.expect("1 a SHUTDOWN/COMPLETE", "1 - SHUTDOWN/REJECTED")
}

func TestSuccessor_thatIsRejectedIsNamedWhenTheUpdateCompletes(t *testing.T) {
	w := preparingSwarm(t, swarmv1.UpdateConfig_CONTINUE)
	w.report(w.of(1), stateRejected)
	w.pass(time.Minute)
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "update completed, but 1 of 1 tasks were not replaced")
}

func TestSuccessor_doesNotStartWhileItsNodeIsDown(t *testing.T) {
	w := newSwarm(t, global(), "a")
	w.work()
	w.updateSpec(newImage)
	w.prepare(0)
	w.changeNode("a", down)
	w.pass(10 * time.Second)
	w.changeNode("a", up)
	w.settle()
	if w.of(0).GetDesiredState() != stateReady {
		t.Fatalf("the successor may start before its predecessor has ended:\n%s", w)
	}
	if w.work(); !tasks.Running(w.of(0)) {
		t.Fatalf("the successor does not start:\n%s", w)
	}
}

func TestSuccessor_waitsForTheStopHoweverLongItsNodeWasDown(t *testing.T) {
	w := newSwarm(t, global(), "a")
	w.work()
	w.updateSpec(newImage)
	w.prepare(0)
	w.changeNode("a", down)
	w.pass(time.Hour)
	w.changeNode("a", up)
	w.pass(stopTimeoutMargin - time.Second)
	w.expect("0 a SHUTDOWN/RUNNING", "0 a READY/READY")
	w.pass(time.Second)
	w.expect("0 a SHUTDOWN/RUNNING", "0 a RUNNING/READY")
}

func TestSuccessor_replacesAnUnpreparedTaskWhenTheOrderBecomesStopFirst(t *testing.T) {
	w := newSwarm(t, updating(1, &swarmv1.UpdateConfig{Parallelism: 1, Order: swarmv1.UpdateConfig_START_FIRST}), "a")
	w.work()
	old := w.of(1)
	w.updateSpec(newImage)
	w.settle()
	w.pass(time.Second)
	w.updateSpec(func(s *swarmv1.ServiceSpec) { s.Update.Order = swarmv1.UpdateConfig_STOP_FIRST })
	if w.settle(); w.stopped(old) {
		t.Fatalf("the old task stops before a new one is prepared:\n%s", w)
	}
	w.work()
	w.pass(time.Minute)
	if !w.stopped(old) || !tasks.Running(w.of(1)) {
		t.Fatalf("the old task is not replaced:\n%s", w)
	}
}

func TestSuccessor_ofAVersionThatIsRolledBackNeverStarts(t *testing.T) {
	for _, rollbackFails := range []bool{false, true} {
		spec := updating(3, &swarmv1.UpdateConfig{FailureAction: swarmv1.UpdateConfig_ROLLBACK})
		spec.Rollback = &swarmv1.UpdateConfig{Parallelism: 1}
		w := newSwarm(t, spec, "a")
		w.work()
		first := w.of(1)
		w.updateSpec(newImage)
		for slot := range uint64(3) {
			w.prepare(slot + 1)
		}
		w.report(first, swarmv1.TaskState_SHUTDOWN)
		w.settle()
		w.report(w.of(1), swarmv1.TaskState_FAILED)
		w.settle()
		w.expectUpdate(swarmv1.UpdateStatus_ROLLBACK_STARTED, "")
		if rollbackFails {
			w.report(w.of(1), stateRejected)
			w.settle()
			w.expectUpdate(swarmv1.UpdateStatus_ROLLBACK_PAUSED, "")
		}
		w.pass(time.Minute) // the other predecessors count as stopped

		for slot := range uint64(3) {
			if next := w.of(slot + 1); !tasks.UpToDate(w.service, next) {
				t.Errorf("rollback fails: %v: slot %d gets the version that has failed:\n%s", rollbackFails, slot+1, w)
			}
		}
	}
}
