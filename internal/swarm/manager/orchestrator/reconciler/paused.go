package reconciler

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

// This file has the rule for a paused update: a slot that it has not taken over keeps the previous version, also
// when its task crashes or has to move. Otherwise a release that cannot start would cost one replica after
// the other. Such a slot is planned as if the service still had its previous spec.

// previousPlanner returns a planner for the service's previous version, or nil unless an update is paused.
func (p *planner) previousPlanner() *planner {
	s := cmp.Or(p.plan.Service, p.Service) // this plan may pause it
	if s.GetUpdateStatus().GetState() != swarmv1.UpdateStatus_PAUSED || s.GetPreviousSpec() == nil {
		return nil
	}
	in := p.Input
	in.Service = swarmv1.Shallow(s)
	in.Service.Spec, in.Service.SpecVersion = s.GetPreviousSpec(), s.GetPreviousSpecVersion()
	previous := newPlanner(in, p.buffers, p.plan)
	previous.stopping, previous.discardedAt = p.stopping, p.discardedAt
	previous.update.newFailures = p.update.newFailures
	return previous
}

// keepsPreviousVersion reports whether the previous version still has a slot: the update has not stopped its
// task, and no task of a newer version has run since that ended.
func (p *planner) keepsPreviousVersion(slot *taskSlot, previous *planner) bool {
	if previous == nil || slot.current != nil {
		return false
	}
	newerRan := false
	for _, t := range slices.Backward(slot.tasks) {
		if previous.isCurrent(t) && !p.isCurrent(t) {
			return tasks.Wanted(t) || (tasks.EndedItself(t) && !newerRan)
		}
		neverRan := extension.NotesOf(t).Unstarted || t.GetStatus().GetState() == swarmv1.TaskState_REJECTED
		newerRan = newerRan || !neverRan
	}
	return false
}

// adopt makes a slot one of this planner's version of the service.
func (p *planner) adopt(slot *taskSlot) {
	*slot = taskSlot{number: slot.number, node: slot.node, tasks: slot.tasks, planner: p, change: slot.change}
	p.classify(slot)
}
