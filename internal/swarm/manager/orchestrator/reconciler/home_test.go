package reconciler

import (
	"slices"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/servicename"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func withVolume(s *swarmv1.ServiceSpec, source string) *swarmv1.ServiceSpec {
	s.GetTask().GetContainer().Mounts = []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: source}}
	return s
}

// waitForHome makes the matching tasks wait for their volume.
func (w *swarm) waitForHome(matches func(*swarmv1.Task) bool) {
	w.unschedulable, w.pendingReason = matches, extension.VolumeWait("data", "", "data").Text
}

func TestStartFirst_endsIfTheHomeHasRoomForOnlyOneTask(t *testing.T) {
	w := newSwarm(t, withVolume(startFirst(2), "data"), "a", "b")
	w.work()
	w.blocked = true
	w.waitForHome(func(t *swarmv1.Task) bool { return inFirstSlot(t) && extension.Predecessor(t) == "" })
	w.updateSpec(newImage)
	if w.workForLong(); w.countUpdated() != 2 {
		t.Errorf("the update has not replaced both tasks:\n%s", w)
	}
}

func TestStartFirst_stopsNoTaskForOneThatWaitsForItsVolume(t *testing.T) {
	w := newSwarm(t, withVolume(startFirst(2), "data"), "a", "b")
	w.work()
	w.blocked = true
	w.waitForHome(inFirstSlot)
	w.updateSpec(newImage)
	w.workForLong()
	w.expectUpdate(swarmv1.UpdateStatus_UPDATING, "update in progress")
	w.expectReady(2)
}

func TestStartFirst_emptiesADrainedHome(t *testing.T) {
	w := newSwarm(t, withVolume(startFirst(2), "data"), "a", "b")
	w.work()
	w.waitForHome(inFirstSlot)
	w.changeNode("a", drain)
	w.workForLong()
	w.expect("1 a SHUTDOWN/SHUTDOWN", "1 - RUNNING/PENDING", "2 b RUNNING/RUNNING")
}

func TestUpdate_goesOnWhileTheFirstOfSeveralReplicasWaitsForItsHome(t *testing.T) {
	for _, spec := range []*swarmv1.ServiceSpec{replicated(3), startFirst(3)} {
		w := newSwarm(t, withVolume(spec, "data"), "a", "b", "c")
		w.work()
		w.waitForHome(inFirstSlot)
		w.changeNode("a", down)
		w.updateSpec(newImage)
		w.workForLong()
		w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "update completed, but 1 of 3 tasks fit on no node")
	}
}

func TestScaleDown_keepsTheFirstSlotWhileItWaitsForItsHome(t *testing.T) {
	w := newSwarm(t, withVolume(replicated(3), "data"), "a", "b", "c")
	w.work()
	w.waitForHome(inFirstSlot)
	w.changeNode("a", down)
	w.work()
	w.updateSpec(scale(1))
	if w.work(); slices.ContainsFunc(w.tasks, slotsAbove(1)) {
		t.Errorf("a further replica remains:\n%s", w)
	}
}

func sharing(s *swarmv1.ServiceSpec) *swarmv1.ServiceSpec {
	s.Annotations = &swarmv1.Annotations{Labels: map[string]string{skeplabel.SharedData: "true"}}
	return s
}

func TestStartFirst_overlapsOnlyOnSharedData(t *testing.T) {
	for name, c := range map[string]struct {
		spec     *swarmv1.ServiceSpec
		replicas uint64
		overlaps bool
	}{
		"shared":                 {sharing(withVolume(startFirst(1), "data")), 1, true},
		"shared, and scaled up":  {sharing(withVolume(startFirst(1), "data")), 2, true},
		"only the order":         {withVolume(startFirst(1), "data"), 1, false},
		"only the label":         {sharing(withVolume(replicated(1), "data")), 1, false},
		"a volume for each slot": {sharing(withVolume(startFirst(1), "data-{{.Task.Slot}}")), 1, false},
	} {
		w := newSwarm(t, c.spec, "a")
		w.work()
		w.updateSpec(func(s *swarmv1.ServiceSpec) {
			newImage(s)
			scale(c.replicas)(s)
		})
		w.workForLong()
		if got := extension.NotesOf(w.of(1)).Replaces != ""; got != c.overlaps {
			t.Errorf("%s: the tasks overlap: %t", name, got)
		}
	}
}

func TestStartFirst_onSharedDataEndsIfTheHomeHasRoomForOnlyOneTask(t *testing.T) {
	w := newSwarm(t, sharing(withVolume(startFirst(1), "data")), "a", "b")
	w.work()
	w.blocked = true
	w.waitForHome(func(t *swarmv1.Task) bool { return extension.Predecessor(t) == "" })
	w.updateSpec(newImage)
	w.workForLong()
	w.expectUpdate(swarmv1.UpdateStatus_COMPLETED, "update completed")
}

func TestScaleDown_removesAFailedReplicaThatHasOnlyTheDefaultHostname(t *testing.T) {
	spec := replicated(2)
	spec.GetTask().GetContainer().Hostname = servicename.ReplicaHostname(spec.GetAnnotations().GetName())
	w := newSwarm(t, spec, "a", "b")
	w.work()
	w.report(w.of(1), swarmv1.TaskState_FAILED)
	w.updateSpec(scale(1))
	w.work()
	w.expect("2 b RUNNING/RUNNING")
}
