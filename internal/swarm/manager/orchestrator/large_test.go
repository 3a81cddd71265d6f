package orchestrator

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/orchestrator/reconciler"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

func TestPlan_readsOnlyTheSlotOfAFailedTask(t *testing.T) {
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
	var planner incrementalPlanner
	p := planner.planNow(o, q, "web", time.Now().Add(time.Minute))
	if len(planner.tasks) != 1 || len(p.Changes) != 1 || p.Changes[0].Place == nil {
		t.Errorf("read %d tasks for the changes %v, want 1 for its replacement", len(planner.tasks), p.Changes)
	}

	// The event of this change has not arrived yet.
	updateSpec(t, s, "web", scale(101))
	planner.planNow(o, q, "web", time.Now())
	if len(planner.tasks) != 100 {
		t.Errorf("read %d tasks of a changed service, want all 100", len(planner.tasks))
	}
}

func (p *incrementalPlanner) planNow(o *Orchestrator, q *workqueue, id string, now time.Time) reconciler.Plan {
	view := o.store.View()
	in := o.commonInput(view, q)
	in.Now, in.Service = now, view.Services.Get(id)
	return p.plan(view, q, id, in)
}

func TestStartNeedsPlan_duringUpdatesAndBesideOtherTasksOfTheSlot(t *testing.T) {
	s := storetest.New(t)
	create(t, s, service("web", replicated(2)), service("agent", global()), service("updated", replicated(1)))
	want := map[*swarmv1.Task]bool{
		{Id: "alone", ServiceId: "web", Slot: 1, NodeId: "a"}:         false,
		{Id: "old", ServiceId: "web", Slot: 2, NodeId: "a"}:           true,
		{Id: "new", ServiceId: "web", Slot: 2, NodeId: "b"}:           true,
		{Id: "alone-on-a", ServiceId: "agent", NodeId: "a"}:           false,
		{Id: "old-on-b", ServiceId: "agent", NodeId: "b"}:             true,
		{Id: "new-on-b", ServiceId: "agent", NodeId: "b"}:             true,
		{Id: "in-update", ServiceId: "updated", Slot: 1, NodeId: "a"}: true,
	}
	for task := range want {
		create(t, s, task)
	}
	q := newWorkqueue(s.View(), time.Now())
	q.updating["updated"] = true
	for task, want := range want {
		if got := q.startNeedsPlan(s.View(), task); got != want {
			t.Errorf("task %s: got %t, want %t", task.GetId(), got, want)
		}
	}
}
