package reconciler

import (
	"cmp"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

// This file has the rules for two tasks that overlap in a slot: in a start-first update, while a node is
// drained, and while a task is rebalanced.

// isReady reports whether a task can take over from the one that it replaces. If its agent does not
// report it as ready, it counts as ready after the update's monitor period.
func (p *planner) isReady(t *swarmv1.Task) bool {
	if !tasks.Running(t) {
		return false
	}
	readiness := extension.ReadinessOf(t.GetStatus())
	if readiness == extension.Ready || (readiness == extension.Started && p.update.skipMonitor) {
		return true
	}
	return !p.mustWaitUntil(p.monitorEnd(t))
}

// requiresConnections reports whether next fails unless it accepts connections on its published ports. This
// applies only to start-first services, when the slot has a ready task that publishes ports and has the same
// health check as next.
func (p *planner) requiresConnections(slot *taskSlot, next *swarmv1.Task) bool {
	return p.update.startFirst && slices.ContainsFunc(slot.tasks, func(old *swarmv1.Task) bool {
		return tasks.ShouldAnswer(next, old)
	})
}

// startFirst starts the new task of a slot beside the old one. If the old one blocks it, or the order has become
// stop-first, a successor takes its place.
func (p *planner) startFirst(slot *taskSlot) {
	needsSuccessor := !slot.isStopping(slot.old) && (p.hasChangedOrder(slot) || p.blocksNewTask(slot))
	if !needsSuccessor {
		p.startIfDue(slot, slot.current)
		return
	}
	p.stop(slot, slot.current)
	slot.succeed(p.newTask(slot), extension.NotesOf(slot.current))
}

// keepsOldTask reports whether slot.old is still needed: until an update replaces it, and with
// start-first until its replacement is ready.
func (p *planner) keepsOldTask(slot *taskSlot) bool {
	if slot.phase != startingFirst || p.hasChangedOrder(slot) {
		return true
	}
	return p.update.startFirst && !p.isReady(slot.current)
}

// hasChangedOrder reports whether the order has become stop-first while the slot's new task is not prepared yet.
func (p *planner) hasChangedOrder(slot *taskSlot) bool {
	return !p.update.startFirst && slot.acceptsTasks() && tasks.Running(slot.old) && !tasks.Prepared(slot.current)
}

// recheckBlocked is the polling interval for a new task that fits on no node. Resources on the old task's
// node may become free without any event for this service.
const recheckBlocked = 3 * time.Second

// blocksNewTask reports whether the new task can only be placed after the old one has stopped, for
// example because both need the same host port.
func (p *planner) blocksNewTask(slot *taskSlot) bool {
	if !extension.Unschedulable(slot.current.GetStatus()) {
		return false
	}
	if p.Nodes.Blocks(slot.old, slot.current) {
		return true
	}
	p.requeueAt(p.Now.Add(recheckBlocked))
	return false
}

// isRebalancing reports whether t is starting on another node to replace the slot's running task.
func (p *planner) isRebalancing(slot *taskSlot, t *swarmv1.Task) bool {
	if !tasks.Running(slot.current) || extension.NotesOf(t).Replaces != slot.current.GetId() {
		return false
	}
	canStart := !tasks.Ended(t) && !isPending(t) && !p.mustMove(t)
	return canStart && p.isCurrent(t)
}

// staysWhileDraining reports whether t keeps running on a drained node until its replacement is ready.
// This applies to start-first services. If the replacement fails or fits on no node, t is stopped anyway,
// because a drained node must become empty.
func (p *planner) staysWhileDraining(slot *taskSlot, t *swarmv1.Task) bool {
	if !p.update.startFirst || !tasks.Running(t) || p.isDisplaced(t) {
		return false
	}
	drained := p.mustMove(t) && !tasks.NodeDown(p.Nodes.Get(t.GetNodeId()))
	if !drained {
		return false
	}
	oldestRunning := slot.tasks[slices.IndexFunc(slot.tasks, func(t *swarmv1.Task) bool {
		return tasks.Wanted(t) && tasks.Running(t)
	})]
	if t != oldestRunning || tasks.Running(slot.old) {
		return false // another task of the slot serves meanwhile
	}
	if next := cmp.Or(slot.current, slot.old); next != nil {
		return !isPending(next) && !succeeds(next, t) && !p.isReady(next)
	}
	replacementFailed := slices.ContainsFunc(slot.tasks, func(t *swarmv1.Task) bool {
		return tasks.Wanted(t) && tasks.EndedItself(t)
	})
	return !replacementFailed && p.mayRestart(slot, t)
}
