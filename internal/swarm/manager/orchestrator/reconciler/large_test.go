package reconciler

import (
	"fmt"
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// checkHints checks that a caller that relies on the hints of a plan misses no change.
func (o *randomSwarm) checkHints(whole Plan) {
	if whole.Hints.Independent {
		o.checkSlotsAlone(whole)
	}
	if !whole.Hints.Updating && whole.Service == nil && len(whole.Changes) == 0 {
		o.checkStartsNeedNoPlan()
	}
}

// checkSlotsAlone checks that the plan of each slot alone is what the whole plan has for it, and that time
// changes only the waiting slots.
func (o *randomSwarm) checkSlotsAlone(whole Plan) {
	slots := map[uint64]bool{}
	for _, t := range o.tasks {
		if !isDiscarded(t) {
			slots[t.GetSlot()] = true
		}
	}
	if uint64(len(slots)) != o.service.GetSpec().GetReplicated().GetReplicas() {
		return
	}
	for slot := range slots {
		in := o.input()
		in.Tasks = slices.DeleteFunc(slices.Clone(in.Tasks), func(t *swarmv1.Task) bool { return t.GetSlot() != slot })
		in.Omitted = Omitted{Slots: uint64(len(slots) - 1), Tasks: len(o.tasks) - len(in.Tasks)}
		want := describe(slices.DeleteFunc(slices.Clone(whole.Changes), func(c *Change) bool { return slotOf(c) != slot }))
		if got := describe(o.reconciler.Reconcile(in).Changes); !slices.Equal(got, want) {
			o.rt.Fatalf("slot %d alone: got %q, want %q:\n%s", slot, got, want, o)
		}
		in.Now = in.Now.Add(time.Hour)
		later := describe(o.reconciler.Reconcile(in).Changes)
		if len(want) == 0 && len(later) > 0 && !slices.Contains(whole.Hints.Waiting, slot) {
			o.rt.Fatalf("slot %d does not wait, but later needs %q:\n%s", slot, later, o)
		}
	}
}

// checkStartsNeedNoPlan checks that nothing is to do when the only task of a slot starts.
func (o *randomSwarm) checkStartsNeedNoPlan() {
	for i, t := range o.tasks {
		hasNeighbor := slices.ContainsFunc(o.tasks, func(other *swarmv1.Task) bool {
			return other != t && other.GetSlot() == t.GetSlot() && o.global(other) == o.global(t)
		})
		if hasNeighbor || tasks.Ended(t) || !tasks.WasAssigned(t) {
			continue
		}
		in := o.input()
		in.Tasks = slices.Clone(in.Tasks)
		in.Tasks[i] = store.Copy(t)
		in.Tasks[i].Status = &swarmv1.TaskStatus{State: stateRunning, Message: extension.Ready.Message()}
		if p := o.reconciler.Reconcile(in); p.Service != nil || len(p.Changes) > 0 {
			o.rt.Fatalf("the start of %s needs the changes %q:\n%s", t.GetId(), describe(p.Changes), o)
		}
	}
}

func slotOf(c *Change) uint64 {
	for t := range c.Existing {
		return t.GetSlot()
	}
	return c.Place.GetSlot()
}

// describe returns a line for each change.
func describe(changes []*Change) (lines []string) {
	for _, c := range changes {
		line := fmt.Sprint("start ", c.Start.GetId(), " discard ", c.Discard.GetId())
		if t := c.Place; t != nil {
			line += fmt.Sprint(" place ", t.GetId(), t.GetSlot(), t.GetNodeId(), t.GetDesiredState(), extension.NotesOf(t))
		}
		for _, s := range c.Stop {
			line += fmt.Sprint(" stop ", s.Task.GetId(), s.Notes)
		}
		for _, t := range c.Delete {
			line += " delete " + t.GetId()
		}
		lines = append(lines, line)
	}
	return lines
}

// A task that restarts in another slot owes readiness because of the outdated one.
func TestHints_slotsDependOnAnOutdatedTask(t *testing.T) {
	w := newSwarm(t, startFirst(1), "a")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.service.UpdateStatus = nil
	if w.reconcile().Hints.Independent {
		t.Errorf("the slots count as independent:\n%s", w)
	}
}
