package orchestrator

import (
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/orchestrator/reconciler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file is tuning for services with many tasks. Without it the orchestrator would make the same
// changes, but would read all tasks of a service whenever one of them changes.

// incrementalPlanner plans as few slots as possible, and reuses its memory.
type incrementalPlanner struct {
	reconciler reconciler.Reconciler
	tasks      []*swarmv1.Task // the input of the last plan
}

// dirtySlots lists the slots of a service that need a new plan. It exists only for services with independent
// slots; see reconciler.Hints. With it, replacing a task costs the same in a service of any size.
type dirtySlots struct {
	service  *swarmv1.Service // as it was at the last plan of all slots
	allTasks int              // its number of tasks at that time
	numbers  map[uint64]bool
}

// plan returns the plan of a service. It plans only the dirty slots if possible, and otherwise all slots.
func (p *incrementalPlanner) plan(view *store.View, q *workqueue, id string, in reconciler.Input) reconciler.Plan {
	dirty := q.dirty[id]
	delete(q.dirty, id)
	plan, ok := p.planSlots(view, in, dirty)
	if !ok {
		p.tasks = slices.AppendSeq(p.tasks[:0], view.Tasks.ByService(id))
		in.Tasks = p.tasks
		plan = p.reconciler.Reconcile(in)
		// Count at least one task per replica, because in.Tasks lacks the tasks that this plan creates.
		dirty = &dirtySlots{service: in.Service, allTasks: max(len(in.Tasks), int(replicas(in.Service)))}
	}
	q.delayLarge(id, len(p.tasks), time.Now())
	if plan.Hints.Independent {
		dirty.numbers = make(map[uint64]bool, len(plan.Hints.Waiting))
		for _, slot := range plan.Hints.Waiting {
			dirty.numbers[slot] = true
		}
		q.dirty[id] = dirty
	}
	if plan.Hints.Updating {
		q.updating[id] = true
	} else {
		delete(q.updating, id)
	}
	return plan
}

// planSlots returns the plan of the dirty slots, and false if the service needs a plan of all slots.
func (p *incrementalPlanner) planSlots(view *store.View, in reconciler.Input, dirty *dirtySlots) (reconciler.Plan, bool) {
	if dirty == nil || dirty.service != in.Service || uint64(len(dirty.numbers)) > replicas(in.Service) {
		return reconciler.Plan{}, false
	}
	p.tasks = p.tasks[:0]
	for slot := range dirty.numbers {
		begin := len(p.tasks)
		p.tasks = slices.AppendSeq(p.tasks, view.Tasks.BySlot(in.Service.GetId(), slot))
		if !slices.ContainsFunc(p.tasks[begin:], isKept) {
			return reconciler.Plan{}, false // whether the slot is still needed depends on the others
		}
	}
	in.Tasks = p.tasks
	in.Omitted.Slots = replicas(in.Service) - uint64(len(dirty.numbers))
	in.Omitted.Tasks = max(0, dirty.allTasks-len(in.Tasks))
	plan := p.reconciler.Reconcile(in)
	return plan, plan.Hints.Independent
}

func replicas(s *swarmv1.Service) uint64 { return s.GetSpec().GetReplicated().GetReplicas() }

func isKept(t *swarmv1.Task) bool { return t.GetDesiredState() != swarmv1.TaskState_REMOVE }

// startNeedsPlan reports whether to reconcile after t has started, changed its readiness or become
// unschedulable. That is needed only during an update, or if t's slot has other tasks. This saves one plan per
// task of a new service.
func (q *workqueue) startNeedsPlan(v *store.View, t *swarmv1.Task) bool {
	if q.updating[t.GetServiceId()] {
		return true
	}
	neighbors := v.Tasks.BySlot(t.GetServiceId(), t.GetSlot())
	if t.GetSlot() == 0 && tasks.IsGlobal(v.Services.Get(t.GetServiceId())) {
		neighbors = v.Tasks.ByNode(t.GetNodeId())
	}
	for other := range neighbors {
		if other.GetServiceId() == t.GetServiceId() && other.GetId() != t.GetId() {
			return true
		}
	}
	return false
}

const (
	// largeService is the number of tasks in a plan from which a service is rate-limited.
	largeService = 200
	// delayPerTask is several times what a plan takes for each task.
	delayPerTask = 3 * time.Microsecond
	// delayPerPlan is several times what the commit of a plan takes.
	delayPerPlan = 3 * time.Millisecond
)

// delayLarge delays the next plan of a large service in proportion to its size. So a service with
// constant changes takes only a small share of a processor, and its changes are batched.
func (q *workqueue) delayLarge(service string, taskCount int, now time.Time) {
	if taskCount >= largeService {
		q.notBefore[service] = now.Add(delayPerPlan + time.Duration(taskCount)*delayPerTask)
	}
}
