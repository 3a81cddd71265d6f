package reconciler

import (
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file has the rules for two tasks that overlap in a slot: in a start-first update, and while a task is
// rebalanced.

// mustStopFirst reports whether a replica has a volume of its own, or has had one until this update. A new task beside
// the old one would write to the same files.
func (p *planner) mustStopFirst() bool {
	if localvolume.UnsharedVolume(p.Service) != "" {
		return true
	}
	previous := &swarmv1.Service{Id: p.Service.GetId(), Spec: p.Service.GetPreviousSpec()}
	isOutdated := func(t *swarmv1.Task) bool { return tasks.Occupies(t) && !p.isCurrent(t) }
	return localvolume.StopFirstVolume(previous, p.Service) != "" && slices.ContainsFunc(p.Tasks, isOutdated)
}

// overlap notes that a new task starts beside the running task of its slot, if there is one.
func (slot *taskSlot) overlap(notes *extension.TaskNotes) {
	notes.MustGetReady = notes.ReadyWithin > 0
	for _, t := range slot.tasks {
		if tasks.Running(t) && !slot.isStopping(t) {
			notes.Replaces = t.GetId()
		}
	}
}

// hasOverlap reports whether a slot has several tasks that are not told to stop.
func (slot *taskSlot) hasOverlap() bool {
	first := slices.IndexFunc(slot.tasks, tasks.Wanted)
	return slices.ContainsFunc(slot.tasks[first+1:], tasks.Wanted)
}

// watchOverlap requests a plan for the time at which one task of a slot may have to give way to another.
func (p *planner) watchOverlap(slot *taskSlot) {
	for _, t := range slot.tasks {
		_, until := p.judge(slot, t)
		p.requeueAt(until)
		if p.update.startFirst && isPending(t) {
			p.requeueAt(p.expectsRoomUntil(t, p.Tasks))
		}
	}
}

// startFirst starts the new task of a slot beside the old one. If the old one blocks it, or the order has become
// stop-first, a successor takes its place.
func (p *planner) startFirst(slot *taskSlot) {
	if slot.verdict == overtaken {
		p.retryIfOverdue(slot)
		return
	}
	needsSuccessor := !slot.isStopping(slot.old) && (p.hasChangedOrder(slot) || p.blocksNewTask(slot))
	if !needsSuccessor {
		if p.lacksRoom(slot) {
			p.requeueAt(p.Now.Add(recheckBlocked))
		}
		p.startIfDue(slot, slot.current)
		return
	}
	p.stop(slot, slot.current)
	if p.update.stage == paused || !slot.acceptsTasks() {
		return
	}
	notes := extension.NotesOf(slot.current)
	notes.Replaces, notes.MustGetReady, notes.NeedsRoom = "", false, p.update.startFirst
	slot.succeed(slot.old, p.newTask(slot), notes)
}

// retryIfOverdue stops an overtaken task that has not got ready in time. Its agent does not know of that limit. The next
// task owes readiness.
func (p *planner) retryIfOverdue(slot *taskSlot) {
	if _, until := p.judge(slot, slot.current); until.After(p.Now) {
		return
	}
	p.stop(slot, slot.current)
	if p.update.stage != paused {
		p.place(slot)
	}
}

// keepsOldTask reports whether slot.old is still needed: until an update replaces it, and with
// start-first until its replacement is ready.
func (p *planner) keepsOldTask(slot *taskSlot) bool {
	if slot.phase != startingFirst || p.hasChangedOrder(slot) {
		return true
	}
	// A task that was told to start keeps the order that it had then.
	keptOrder := tasks.Running(slot.old) && mayRunAlready(slot.current) && !p.mustStopFirst()
	return (p.update.startFirst || keptOrder) && !p.canTakeOver(slot, slot.current)
}

// hasChangedOrder reports whether the order has become stop-first before the slot's new task could start.
func (p *planner) hasChangedOrder(slot *taskSlot) bool {
	return !p.update.startFirst && tasks.Running(slot.old) && !mayRunAlready(slot.current)
}

func mayRunAlready(t *swarmv1.Task) bool {
	return tasks.Prepared(t) && t.GetDesiredState() >= swarmv1.TaskState_RUNNING
}

// recheckBlocked is the polling interval for a new task that fits on no node. Resources on the old task's
// node may become free without any event for this service.
const recheckBlocked = 3 * time.Second

// blocksNewTask reports whether the new task can only be placed after the old one has stopped, because both need
// the same host port, memory, GPU or the like.
func (p *planner) blocksNewTask(slot *taskSlot) bool {
	if !p.lacksRoom(slot) || p.mayGetRoom(slot.current) {
		return false
	}
	return needsAddressOf(slot.current, slot.old) || p.Nodes.Blocks(slot.old, slot.current)
}

// lacksRoom reports whether the new task gets no node, no place with its data, or no address beside the old one.
func (p *planner) lacksRoom(slot *taskSlot) bool {
	status := slot.current.GetStatus()
	return extension.Unschedulable(status) || extension.LacksVolume(status) || needsAddressOf(slot.current, slot.old)
}

// mayGetRoom reports whether next may yet get the resources of a task that the update has replaced, in any slot.
func (p *planner) mayGetRoom(next *swarmv1.Task) bool {
	return p.update.isUnfinished() && p.expectsRoomUntil(next, p.Tasks).After(p.Now)
}

// isRebalancing reports whether t is starting on another node to replace the slot's running task.
func (p *planner) isRebalancing(slot *taskSlot, t *swarmv1.Task) bool {
	if !tasks.Running(slot.current) || extension.NotesOf(t).Replaces != slot.current.GetId() {
		return false
	}
	// A task that is only prepared was meant for a drain that has ended since.
	canStart := t.GetDesiredState() == swarmv1.TaskState_RUNNING && !tasks.Ended(t) && !isPending(t)
	return canStart && !p.mustMove(t) && p.isCurrent(t)
}
