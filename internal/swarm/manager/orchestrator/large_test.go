package orchestrator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

// checkParts checks that the plan of each slot of a steady service is what the whole plan has for it,
// and that time alone changes only the slots that the whole plan names.
func (o *randomSwarm) checkParts(whole plan) {
	slots := map[uint64]bool{}
	for _, t := range o.tasks {
		if t.GetDesiredState() != swarmv1.TaskState_REMOVE {
			slots[t.GetSlot()] = true
		}
	}
	if !whole.steady || uint64(len(slots)) != o.service.GetSpec().GetReplicated().GetReplicas() {
		return
	}
	for slot := range slots {
		s := o.snapshot()
		s.part = &part{allTasks: len(s.tasks), slots: map[uint64]bool{slot: true}}
		s.tasks = slices.DeleteFunc(s.tasks, func(t *swarmv1.Task) bool { return t.GetSlot() != slot })
		want := changesIn(whole, slot)
		if got := changesIn(reconcile(s), slot); !slices.Equal(got, want) {
			o.rt.Fatalf("slot %d alone: got %q, want %q:\n%s", slot, got, want, o)
		}
		s.now = s.now.Add(time.Hour)
		if later := changesIn(reconcile(s), slot); len(want) == 0 && len(later) > 0 && !slices.Contains(whole.waiting, slot) {
			o.rt.Fatalf("slot %d does not wait, but later needs %q:\n%s", slot, later, o)
		}
	}
}

func changesIn(p plan, slot uint64) (changes []string) {
	add := func(t *swarmv1.Task, what ...any) {
		if t != nil && t.GetSlot() == slot {
			changes = append(changes, fmt.Sprintln(what...))
		}
	}
	for _, s := range p.steps {
		add(s.create, "create", s.create.GetDesiredState())
		for _, d := range s.setDesiredState {
			add(d.task, d.task.GetId(), d.to)
		}
		for _, t := range s.remove {
			add(t, "remove", t.GetId())
		}
	}
	return changes
}

func TestPlanService_readsOnlyTheSlotOfAFailedTask(t *testing.T) {
	s := storetest.New(t)
	create(t, s, readyNode("a"), service("web", replicated(100)))
	o, q := New(Config{Store: s}), newWorkqueue(s.View(), time.Now())
	if err := o.reconcileServices(t.Context(), q, []string{"web"}); err != nil {
		t.Fatal(err)
	}
	_, watch := s.Watch()
	reportState(t, s, wantedTasks(s.View(), "web")[7].GetId(), "a", stateFailed)
	if err := o.collectChanges(t.Context(), watch, q, time.Time{}); err != nil {
		t.Fatal(err)
	}
	read, p := o.planService(s.View(), q, "web", time.Now().Add(time.Minute), &workspace{})
	if len(read.tasks) != 1 || len(p.steps) != 1 || p.steps[0].create == nil {
		t.Errorf("read %d tasks for the steps %v, want 1 for its replacement", len(read.tasks), p.steps)
	}

	// The event of this change has not arrived yet.
	updateSpec(t, s, "web", scale(101))
	if read, _ := o.planService(s.View(), q, "web", time.Now(), &workspace{}); len(read.tasks) != 100 {
		t.Errorf("read %d tasks of a changed service, want all 100", len(read.tasks))
	}
}
