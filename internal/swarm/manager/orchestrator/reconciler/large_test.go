package reconciler

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/testing/longtest"
)

// checkHints checks that a caller that relies on the hints of a plan misses no change.
func (o *randomSwarm) checkHints(whole Plan) {
	if whole.Hints.Independent {
		o.checkSlotsAlone(whole)
	}
	o.checkWindow(whole)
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

// lastWindow is the window that a caller would use, and what must stay the same for that.
type lastWindow struct {
	slots   []uint64
	service *swarmv1.Service
	nodes   []*swarmv1.Node
	outside []*swarmv1.Task
}

// split returns the tasks in the window, and the others.
func (w *lastWindow) split(all []*swarmv1.Task) (inside, outside []*swarmv1.Task) {
	for _, t := range all {
		if slices.Contains(w.slots, t.GetSlot()) {
			inside = append(inside, t)
		} else {
			outside = append(outside, t)
		}
	}
	return inside, outside
}

// checkWindow checks that a valid plan of the last window equals the whole plan, and keeps the next window.
func (o *randomSwarm) checkWindow(whole Plan) {
	next, last := whole.Hints.Window, &o.window
	inside, outside := last.split(o.tasks)
	unchanged := last.service == o.service && slices.Equal(last.nodes, o.nodes) && slices.Equal(last.outside, outside)
	if last.slots != nil && unchanged {
		in := o.input()
		in.Tasks = inside
		in.Omitted.Slots = o.service.GetSpec().GetReplicated().GetReplicas() - uint64(len(last.slots))
		in.Omitted.Tasks = len(outside)
		if part := o.reconciler.Reconcile(in); part.Hints.Window != nil {
			got, want := describe(part.Changes), describe(whole.Changes)
			if !slices.Equal(got, want) || whole.Service != nil || !part.RequeueAt.Equal(whole.RequeueAt) {
				o.rt.Fatalf("window %v: got %q and %v, want %q and %v, with the status %v:\n%s",
					last.slots, got, part.RequeueAt, want, whole.RequeueAt, whole.Service.GetUpdateStatus(), o)
			}
			next = part.Hints.Window
			o.windowPlans++
		}
	}
	*last = lastWindow{slots: next, service: o.service, nodes: slices.Clone(o.nodes)}
	_, last.outside = last.split(o.tasks)
}

func TestWindow_givesTheSamePlansAsAllSlots(t *testing.T) {
	windowPlans := 0
	longtest.Check(t, func(rt *rapid.T) {
		config := anyUpdate(rt)
		config.Order, config.Parallelism = swarmv1.UpdateConfig_STOP_FIRST, min(max(config.GetParallelism(), 1), 2)
		spec := updating(rapid.Uint64Range(6, 14).Draw(rt, "replicas"), config)
		spec.Endpoint = &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{TargetPort: 80, PublishedPort: 80}}}
		o := &randomSwarm{swarm: newSwarm(t, spec, "a", "b", "c"), rt: rt}
		o.work()
		for _, task := range slices.Clone(o.tasks) {
			o.says = anyMessage(rt)
			o.report(task, stateRunning)
		}
		o.updateSpec(newImage)
		for range 60 {
			switch rapid.IntRange(0, 19).Draw(rt, "step") {
			case 0:
				o.now = o.now.Add(extension.MinAnswerTime)
			case 1, 2, 3, 4:
				o.randomEvent()
			default:
				o.says = anyMessage(rt)
				if !slices.ContainsFunc(slices.Clone(o.tasks), o.advance) {
					o.now = o.now.Add(time.Second)
				}
			}
			o.applyFully()
		}
		windowPlans += o.windowPlans
	})
	if windowPlans == 0 {
		t.Error("no plan was made of a window")
	}
}

func TestWindow_keepsSlotsThatHaveFailed(t *testing.T) {
	w := newSwarm(t, updating(10, &swarmv1.UpdateConfig{Parallelism: 1, MaxFailureRatio: 0.5, Delay: seconds(5)}), "a")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.report(w.of(1), stateFailed)
	for range 13 {
		w.work()
		w.pass(time.Second)
	}
	// Slot 2 is done, and slot 3 in its delay.
	if got, want := w.reconcile().Hints.Window, []uint64{1, 3, 4, 5, 6, 7}; !slices.Equal(got, want) {
		t.Errorf("the window is %v, want %v:\n%s", got, want, w)
	}
}

func TestWindow_endsWhenTheOtherSlotsDecide(t *testing.T) {
	w := slowRelease(t, 10, &swarmv1.UpdateConfig{})
	in := w.input()
	in.Tasks = slices.DeleteFunc(slices.Clone(in.Tasks), func(t *swarmv1.Task) bool { return t.GetSlot() > 2 })
	in.Omitted.Slots = 8
	for i, task := range in.Tasks {
		if task.GetSlot() == 2 { // only omitted tasks answer
			in.Tasks[i] = store.Copy(task)
			in.Tasks[i].Status = &swarmv1.TaskStatus{State: stateRunning}
		}
	}
	if w.reconciler.Reconcile(in).Hints.Window == nil {
		t.Fatal("no window while the new task has time to answer")
	}
	in.Now = in.Now.Add(extension.MinAnswerTime)
	in.Service = store.Copy(in.Service)
	in.Service.Spec = swarmv1.Shallow(in.Service.GetSpec())
	in.Service.Spec.Update = &swarmv1.UpdateConfig{Parallelism: 1, Delay: seconds(3600)}
	if got := w.reconciler.Reconcile(in).Hints.Window; got != nil {
		t.Errorf("the window is %v with an overdue task, want none", got)
	}
}

func TestWindow_endsWithItsLastOutdatedSlot(t *testing.T) {
	w := newSwarm(t, updating(2, &swarmv1.UpdateConfig{Parallelism: 1, Delay: seconds(5)}), "a")
	w.work()
	w.updateSpec(newImage)
	w.work()
	w.now = w.now.Add(5 * time.Second)
	if plan := w.reconcile(); len(plan.Changes) != 1 || plan.Hints.Window != nil {
		t.Errorf("got %q and the window %v, want one change and none", describe(plan.Changes), plan.Hints.Window)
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
