package orchestrator

import (
	"cmp"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

// keepsOldTask reports whether the task of an earlier spec is still needed: until an update
// replaces it, and with start-first until its replacement is ready.
func (p *planner) keepsOldTask(slot *taskSlot) bool {
	return slot.current == nil || p.progress.startFirst && !p.isReady(slot.current) && !p.blocksNewTask(slot)
}

// isReady reports whether a new task can replace the old one: its agent has reported it as ready,
// or it has run for the update's monitor period. The latter is for agents that cannot tell, and for
// tasks that never accept connections on their ports.
func (p *planner) isReady(t *swarmv1.Task) bool {
	if !isRunning(t) {
		return false
	}
	readiness := extension.ReadinessOf(t.GetStatus())
	if readiness == extension.Ready || readiness == extension.Started && p.progress.startedIsReady {
		return true
	}
	enough := p.deadline(stateSince(t), monitorPeriod(p.progress.config))
	if enough.After(p.now) {
		p.requeueAt(enough)
		return false
	}
	return true
}

// isMoving reports whether a task on another node is about to take the place of a slot's current one.
func (p *planner) isMoving(slot *taskSlot, t *swarmv1.Task) bool {
	return isRunning(slot.current) && extension.NotesOf(t).Replaces == slot.current.GetId() && p.isCurrent(t) &&
		!tasks.Ended(t) && !p.mustMove(t) && t.GetStatus().GetState() != swarmv1.TaskState_PENDING
}

// staysWhileDraining reports whether a running task stays on a drained node until its replacement
// is ready, as with updates that start the new task first. If the replacement fails or finds no
// node, the task is stopped nevertheless: a drained node must become empty.
func (p *planner) staysWhileDraining(slot *taskSlot, t *swarmv1.Task) bool {
	if !p.progress.startFirst || !isRunning(t) || isDown(p.node(t.GetNodeId())) || !p.mustMove(t) {
		return false
	}
	serves := func(t *swarmv1.Task) bool { return tasks.Wanted(t) && isRunning(t) }
	if isRunning(slot.old) || t != slot.tasks[slices.IndexFunc(slot.tasks, serves)] {
		return false // only one task per slot stays
	}
	next := cmp.Or(slot.current, slot.old)
	if next == nil {
		return p.mayRestart(slot, t) && !slices.ContainsFunc(slot.tasks, func(other *swarmv1.Task) bool {
			return tasks.Wanted(other) && tasks.EndedItself(other)
		})
	}
	return next.GetStatus().GetState() != swarmv1.TaskState_PENDING && !p.isReady(next)
}

// failedStartFirst returns the new task that an update started beside the old one, if it has ended.
// The old task stays in service during the next attempt.
func (p *planner) failedStartFirst(slot *taskSlot) *swarmv1.Task {
	if slot.updated == nil || slot.current != nil || slot.old == nil || !slot.acceptsTasks() || created(slot.last).Before(p.progress.started) || !p.isCurrent(slot.last) {
		return nil
	}
	return slot.last
}

// recheckBlocked is how often a new task that finds no node is checked again. Anything that changes
// on the old task's node may make room there, and the new task's status need not change with it.
const recheckBlocked = 3 * time.Second

// blocksNewTask reports whether the new task finds no node until the old one stops, so that it
// cannot start first: each host port can be open once per node, and a service may limit its tasks
// per node. It is true only if stopping the old task makes room for the new one.
func (p *planner) blocksNewTask(slot *taskSlot) bool {
	if !extension.Unschedulable(slot.current.GetStatus()) {
		return false
	}
	if p.blocks(slot.old, slot.current) {
		return true
	}
	p.requeueAt(p.now.Add(recheckBlocked))
	return false
}
