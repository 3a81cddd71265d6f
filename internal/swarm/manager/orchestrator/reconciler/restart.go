package orchestrator

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

// reconcileSlot makes sure that a slot has an active task: it replaces a task that ended or lost
// its node, starts a prepared task whose start time has come, and stops tasks that are no longer
// needed. It does not start updates.
func (p *planner) reconcileSlot(slot *taskSlot) {
	if len(slot.tasks) == 1 && slot.current != nil && slot.current.GetDesiredState() != swarmv1.TaskState_READY {
		return // the common case
	}
	if !slot.hasActiveTask() && !slot.acceptsTasks() {
		return
	}
	for _, t := range slot.tasks {
		switch {
		case !tasks.Wanted(t), t == slot.current, t == slot.old && p.keepsOldTask(slot):
		case p.isMoving(slot, t), p.staysWhileDraining(slot, t):
			p.plan.watchesTaskStart = true
		default:
			p.shutdownTask(slot, t)
		}
	}
	switch failed := p.failedStartFirst(slot); {
	case !slot.hasActiveTask() && (slot.last == nil || p.mayRestart(slot, slot.last)),
		failed != nil && p.mayRestart(slot, failed):
		if p.mayCreateReplacement(slot.last) {
			p.createReplacement(slot)
		}
	case slot.current != nil:
		p.startIfDue(slot, slot.current)
	case slot.old != nil && (p.progress.paused || !p.isOutdated(slot)): // else the update replaces it
		p.startIfDue(slot, slot.old)
	}
	if slot.old != nil && (slot.current != nil || slot.hasNewTask()) {
		p.plan.watchesTaskStart = true // the old task stops when the new one runs
	}
}

// shutdownTask stops a task, or removes it if it was never assigned to a node.
func (p *planner) shutdownTask(slot *taskSlot, t *swarmv1.Task) {
	s := slot.mutableStep()
	if !wasAssigned(t) {
		s.remove = append(s.remove, t)
		return
	}
	s.setDesiredState = append(s.setDesiredState, desiredState{task: t, to: swarmv1.TaskState_SHUTDOWN, updateFailed: p.progress.failures[t]})
}

// createReplacement creates a new task in a slot. It starts now, or is prepared and waits for its
// start time.
func (p *planner) createReplacement(slot *taskSlot) {
	t := p.newTask(slot)
	notes := p.restartNotes(slot)
	notes.MustAnswer = p.progress.startFirst && slices.ContainsFunc(slot.tasks, func(old *swarmv1.Task) bool { return tasks.ShouldAnswer(t, old) })
	extension.SetNotes(t, notes)
	if start := p.startTime(slot, nil); start.After(p.now) {
		t.DesiredState = swarmv1.TaskState_READY
		p.requeueAt(start)
	}
	slot.mutableStep().create = t
}

// restartNotes returns the restart counts for the next task of a slot. Each task carries them, so that
// they survive the pruning of the history.
func (p *planner) restartNotes(slot *taskSlot) (notes extension.TaskNotes) {
	if len(slot.tasks) == 0 {
		return notes
	}
	// The newest task is not always the last one that was active: an old task may have run longer.
	newest := slot.tasks[len(slot.tasks)-1]
	if !p.isCurrent(newest) {
		return notes
	}
	notes.Restarts = extension.NotesOf(newest).Restarts
	if tasks.EndedItself(newest) {
		notes.Restarts++
		if p.endedEarly(newest) {
			notes.EarlyEnds = p.earlyEnds(newest) + 1
		}
	}
	return notes
}

// startIfDue starts a prepared task if its start time has come.
func (p *planner) startIfDue(slot *taskSlot, t *swarmv1.Task) {
	if t.GetDesiredState() >= swarmv1.TaskState_RUNNING {
		return
	}
	if start := p.startTime(slot, t); start.After(p.now) {
		p.requeueAt(start)
		return
	}
	to := swarmv1.TaskState_RUNNING
	if p.job {
		to = swarmv1.TaskState_COMPLETE
	}
	slot.mutableStep().setDesiredState = append(slot.mutableStep().setDesiredState, desiredState{task: t, to: to})
}

// isStopping reports whether a task was asked to stop, or is asked to by this step.
func (slot *taskSlot) isStopping(t *swarmv1.Task) bool {
	if !tasks.Wanted(t) || slot.step == nil {
		return !tasks.Wanted(t)
	}
	return slices.ContainsFunc(slot.step.setDesiredState, func(r desiredState) bool { return r.task == t })
}

func (p *planner) restartPolicy() *swarmv1.RestartPolicy {
	return p.service.GetSpec().GetTask().GetRestart()
}

// mayRestart reports whether the restart policy allows a replacement for a task.
func (p *planner) mayRestart(slot *taskSlot, t *swarmv1.Task) bool {
	policy := p.restartPolicy()
	condition := swarmv1.RestartPolicy_ANY
	if policy != nil {
		condition = policy.GetCondition()
	}
	if condition == swarmv1.RestartPolicy_ANY && p.job {
		condition = swarmv1.RestartPolicy_ON_FAILURE
	}
	switch {
	case condition == swarmv1.RestartPolicy_NONE,
		condition == swarmv1.RestartPolicy_ON_FAILURE && t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE:
		return false
	case !tasks.EndedItself(t) || policy.GetMaxAttempts() == 0:
		return true
	}
	return p.restartCount(slot) < policy.GetMaxAttempts()
}

// restartCount returns how many tasks of a slot replaced one that had ended by itself, since the
// slot got the current spec. If the policy has a window, which ends with the newest task, only
// restarts within the window count.
func (p *planner) restartCount(slot *taskSlot) uint64 {
	newest := slot.tasks[len(slot.tasks)-1]
	if !p.isCurrent(newest) {
		return 0
	}
	all, window := extension.NotesOf(newest).Restarts, p.restartPolicy().GetWindow().AsDuration()
	if window <= 0 {
		return all
	}
	begin := stateSince(newest).Add(-window)
	var before uint64
	for _, other := range slot.tasks {
		if !p.isCurrent(other) {
			before = 0
		} else if !created(other).After(begin) {
			before = extension.NotesOf(other).Restarts
		}
	}
	return all - min(all, before)
}
