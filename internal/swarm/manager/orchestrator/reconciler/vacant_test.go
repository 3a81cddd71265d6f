package reconciler

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// slotsAbove matches the tasks of the slots after the first n.
func slotsAbove(n uint64) func(*swarmv1.Task) bool {
	return func(t *swarmv1.Task) bool { return t.GetSlot() > n }
}

func inFirstSlot(t *swarmv1.Task) bool { return t.GetSlot() == 1 }

// workForLong gives an update all the time that it needs.
func (w *swarm) workForLong() {
	w.t.Helper()
	for range 5 {
		w.work()
		w.pass(time.Minute)
	}
}

func TestUpdate_goesOnWithoutAReplicaThatFitsNowhere(t *testing.T) {
	for _, spec := range []*swarmv1.ServiceSpec{replicated(4), startFirst(4)} {
		w := newSwarm(t, spec, "a", "b", "c")
		w.unschedulable = slotsAbove(3)
		w.work()
		w.updateSpec(newImage)
		w.workForLong()
		w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "update completed, but 1 of 4 tasks fit on no node")
		w.unschedulable = nil
		if w.work(); w.countUpdated() != 4 || swarmv1.HasFailedVersion(w.service) {
			t.Errorf("want 4 tasks of a version that has not failed:\n%s", w)
		}
	}
}

func TestUpdate_toAVersionThatFitsNowhereWaitsAndStopsNoTask(t *testing.T) {
	for _, spec := range []*swarmv1.ServiceSpec{replicated(4), startFirst(4)} {
		for _, running := range []int{0, 3} {
			w := newSwarm(t, spec, "a", "b", "c")
			w.unschedulable = slotsAbove(uint64(running))
			w.work()
			w.unschedulable = slotsAbove(0)
			w.updateSpec(newImage)
			w.workForLong()
			w.expectUpdate(swarmv1.UpdateStatus_UPDATING, "update in progress")
			w.expectReady(running)
		}
	}
}

func TestUpdate_waitsForAReplicaThatFitsNowhereOnlyIfItHasStoppedIt(t *testing.T) {
	for want, endOldTask := range map[int]func(*swarm){
		0: func(w *swarm) { w.tasks[0].DesiredState = stateShutdown }, // as for its address in a full network
		1: func(w *swarm) { w.changeNode("a", down) },
	} {
		w := newSwarm(t, replicated(2), "a", "b")
		w.work()
		w.unschedulable = inFirstSlot
		w.updateSpec(newImage)
		w.work()
		endOldTask(w)
		if w.workForLong(); w.countUpdated() != want {
			t.Errorf("%d tasks have the new spec, want %d:\n%s", w.countUpdated(), want, w)
		}
	}
}

func TestUpdate_waitsForATaskThatMayGetTheRoomOfTheOneBefore(t *testing.T) {
	w := newSwarm(t, replicated(2), "a", "b")
	w.work()
	w.report(w.of(1), swarmv1.TaskState_STARTING)
	w.unschedulable = inFirstSlot
	w.updateSpec(newImage)
	w.pass(time.Second)
	if w.work(); w.countUpdated() != 0 || !w.again.Equal(w.now.Add(placementTime)) {
		t.Fatalf("the update does not wait for the scheduler; the next plan is at %v:\n%s", w.again, w)
	}
	w.pass(placementTime)
	if w.work(); w.countUpdated() != 1 {
		t.Errorf("the update does not go on:\n%s", w)
	}
}

// The other replicas may be all that is left of a quorum.
func TestUpdate_waitsForAReplicaThatWaitsForItsVolume(t *testing.T) {
	w := newSwarm(t, withVolume(replicated(2), "data-{{.Task.Slot}}"), "a", "b")
	w.work()
	second := w.of(2)
	w.changeNode("a", down)
	w.updateSpec(newImage)
	w.settle()
	w.report(w.of(1), swarmv1.TaskState_PENDING).Status.Err = extension.VolumeWait("data", "", "data").Text
	if w.pass(time.Hour); w.of(2) != second {
		t.Errorf("the update has gone on:\n%s", w)
	}
}

func TestUpdate_thatIsResumedWaitsForTheTaskThatHasTakenTheRoomOfAFailedOne(t *testing.T) {
	w := newSwarm(t, updating(3, &swarmv1.UpdateConfig{Parallelism: 1, Delay: seconds(60)}), "a", "b")
	w.unschedulable = slotsAbove(2)
	w.work()
	healthy := w.of(2)
	w.updateSpec(newImage)
	w.work()
	w.unschedulable = inFirstSlot
	w.report(w.of(1), stateFailed)
	w.work()
	w.expectUpdate(swarmv1.UpdateStatus_PAUSED, "")

	w.pass(10 * time.Second)
	w.work()
	w.service.UpdateStatus = nil
	for _, state := range []swarmv1.TaskState{swarmv1.TaskState_STARTING, stateRunning} {
		w.report(w.of(3), state)
		if w.settle(); w.of(2) != healthy || w.again.IsZero() {
			t.Fatalf("the update does not wait for the task that is %s:\n%s", state, w)
		}
	}
	w.workForLong()
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "update completed, but 1 of 3 tasks fit on no node")
}
