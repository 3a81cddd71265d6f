package orchestrator

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/orchestrator/reconciler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// plan returns the plan of a service, and records in q whether it is being updated.
func (q *workqueue) plan(view *store.View, id string, in reconciler.Input) reconciler.Plan {
	in.Tasks = slices.Collect(view.Tasks.ByService(id))
	plan := reconciler.Reconcile(in)
	if plan.Updating {
		q.updating[id] = true
	} else {
		delete(q.updating, id)
	}
	return plan
}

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
