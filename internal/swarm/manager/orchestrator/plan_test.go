package orchestrator

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/orchestrator/reconciler"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

func planNow(o *Orchestrator, q *workqueue, id string, now time.Time) reconciler.Plan {
	view := o.store.View()
	in := o.commonInput(view, q)
	in.Now, in.Service = now, view.Services.Get(id)
	return q.plan(view, id, in)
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
