package orchestrator

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

const defaultMonitorPeriod = 5 * time.Second

// contentPause is the time between a change of a config or secret and the first task with it. docker
// stack deploy changes them one after another, and then the services.
const contentPause = 2 * time.Second

// updateProgress is the progress of an update or a rollback. It is computed from the tasks.
type updateProgress struct {
	config     *swarmv1.UpdateConfig
	started    time.Time
	startFirst bool
	// Failures of new tasks count.
	active bool
	// The update waits for a decision of the user.
	paused bool
	// The number of slots that are being updated: the new task does not run yet, has run for less
	// than the update delay, or is not ready to replace the old one.
	updating uint64
	// A new task of unknown readiness has run for the monitor period.
	startedIsReady bool
	// Tasks whose end counts as a failure of the update and is not recorded yet.
	failures map[*swarmv1.Task]bool
	// The end of the monitor period of the last new task.
	monitoredUntil time.Time
}

// selectUpdateConfig selects the configuration in force, that of updates or that of rollbacks.
func (p *planner) selectUpdateConfig() {
	status := p.service.GetUpdateStatus()
	p.progress.config = p.service.GetSpec().GetUpdate()
	switch status.GetState() {
	case swarmv1.UpdateStatus_ROLLBACK_STARTED:
		p.progress.active = true
		fallthrough
	case swarmv1.UpdateStatus_ROLLBACK_PAUSED, swarmv1.UpdateStatus_ROLLBACK_COMPLETED:
		p.progress.config = p.service.GetSpec().GetRollback()
	case swarmv1.UpdateStatus_UPDATING:
		p.progress.active = true
	}
	p.progress.paused = status.GetState() == swarmv1.UpdateStatus_PAUSED || status.GetState() == swarmv1.UpdateStatus_ROLLBACK_PAUSED
	p.progress.startFirst = p.progress.config.GetOrder() == swarmv1.UpdateConfig_START_FIRST
}

// evaluateUpdate computes the progress of an update, and pauses it or rolls it back if too many new
// tasks have failed.
func (p *planner) evaluateUpdate(slots []taskSlot) {
	status := p.service.GetUpdateStatus()
	if status == nil || p.progress.paused {
		return
	}
	if status.GetStartedAt() == nil && p.progress.active { // rollback requested by a user
		p.setUpdateStatus(status.GetState(), status.GetMessage())
		status = p.plan.service.GetUpdateStatus()
	}
	p.progress.started = status.GetStartedAt().AsTime()

	p.plan.watchesTaskStart = p.progress.active
	var changed, failed int
	var culprit *swarmv1.Task
	for i := range slots {
		slot := &slots[i]
		if isDown(slot.node) && p.global {
			continue // it is updated when the node is back
		}
		if slot.updated = p.findUpdatedTask(slot); slot.updated == nil {
			if p.isOutdated(slot) {
				changed++
			}
			continue
		}
		changed++
		if p.trackUpdatedTask(slot) {
			failed++
			culprit = slot.updated
		}
	}
	if !p.progress.active || failed == 0 || p.progress.config.GetFailureAction() == swarmv1.UpdateConfig_CONTINUE {
		return
	}
	if float32(failed)/float32(changed) > p.progress.config.GetMaxFailureRatio() {
		p.failUpdate(culprit)
	}
}

// findUpdatedTask returns the first task that a slot got in the current update. Tasks that were
// moved to another node since then say nothing about the update.
func (p *planner) findUpdatedTask(slot *taskSlot) *swarmv1.Task {
	for _, t := range slot.tasks {
		if (tasks.Wanted(t) || tasks.EndedItself(t)) && p.isCurrent(t) && !created(t).Before(p.progress.started) {
			return t
		}
	}
	return nil
}

// trackUpdatedTask adds a slot's new task to the progress, and reports whether the update failed in
// this slot.
func (p *planner) trackUpdatedTask(slot *taskSlot) bool {
	t := slot.updated
	if t.GetStatus().GetState() < swarmv1.TaskState_RUNNING {
		slot.updating = true
		p.plan.watchesTaskStart = true
		return false
	}
	since := stateSince(t)
	if free := p.deadline(since, p.progress.config.GetDelay().AsDuration()); free.After(p.now) {
		slot.updating = true
		p.requeueAt(free)
	}
	if !p.progress.active {
		return false
	}
	if !tasks.EndedItself(t) {
		watched := p.deadline(since, monitorPeriod(p.progress.config))
		if watched.After(p.progress.monitoredUntil) {
			p.progress.monitoredUntil = watched
		}
		if isRunning(t) && !watched.After(p.now) && extension.ReadinessOf(t.GetStatus()) == extension.Started {
			p.progress.startedIsReady = true
		}
		return false
	}
	if !tasks.Wanted(t) {
		return extension.NotesOf(t).UpdateFailed
	}
	if ran := p.runningSince(t.GetId()); !ran.IsZero() && t.GetStatus().GetTimestamp().AsTime().Sub(ran) > monitorPeriod(p.progress.config) {
		return false
	}
	if p.progress.failures == nil {
		p.progress.failures = make(map[*swarmv1.Task]bool)
	}
	p.progress.failures[t] = true
	return true
}

// failUpdate pauses an update or rolls it back, depending on its configuration.
func (p *planner) failUpdate(culprit *swarmv1.Task) {
	because := " due to failure or early termination of task " + culprit.GetId()
	switch {
	case p.service.GetUpdateStatus().GetState() == swarmv1.UpdateStatus_ROLLBACK_STARTED:
		p.setUpdateStatus(swarmv1.UpdateStatus_ROLLBACK_PAUSED, "rollback paused"+because)
	case p.progress.config.GetFailureAction() == swarmv1.UpdateConfig_ROLLBACK && p.service.GetPreviousSpec() != nil:
		p.setUpdateStatus(swarmv1.UpdateStatus_ROLLBACK_STARTED, "update rolled back"+because)
		s := p.plan.service
		s.Spec, s.SpecVersion = s.GetPreviousSpec(), s.GetPreviousSpecVersion()
		s.PreviousSpec, s.PreviousSpecVersion = nil, nil
	default:
		p.setUpdateStatus(swarmv1.UpdateStatus_PAUSED, "update paused"+because)
	}
	p.progress.paused = true
}

// setUpdateStatus sets the status that docker service update shows. The messages are SwarmKit's.
func (p *planner) setUpdateStatus(state swarmv1.UpdateStatus_UpdateState, message string) {
	now := timestamppb.New(p.now)
	if p.plan.service == nil {
		p.plan.service = store.Copy(p.service)
	}
	status := &swarmv1.UpdateStatus{State: state, Message: message, StartedAt: p.plan.service.GetUpdateStatus().GetStartedAt()}
	switch state {
	case swarmv1.UpdateStatus_UPDATING, swarmv1.UpdateStatus_ROLLBACK_STARTED:
		status.StartedAt = now
	case swarmv1.UpdateStatus_COMPLETED, swarmv1.UpdateStatus_ROLLBACK_COMPLETED:
		status.CompletedAt = now
	}
	p.plan.service.UpdateStatus = status
}

// updateSlots replaces the tasks of outdated slots, as many at a time as the parallelism allows.
func (p *planner) updateSlots(slots []taskSlot) {
	if p.progress.paused {
		return
	}
	if since, ok := extension.ContentUpdate(p.service); ok {
		if begin := p.deadline(since, contentPause); begin.After(p.now) {
			p.requeueAt(begin)
			return
		}
	}
	var outdated []*taskSlot
	for i := range slots {
		slot := &slots[i]
		switch {
		case slot.updating, slot.hasNewTask(), slot.old != nil && isRunning(slot.current) && p.keepsOldTask(slot):
			p.progress.updating++
		case p.isStarting(slot):
			p.progress.updating++
			p.plan.watchesTaskStart = true
		case p.isOutdated(slot):
			outdated = append(outdated, slot)
		}
	}
	if len(outdated) > 0 {
		p.plan.watchesTaskStart = true // they are updated when new tasks start running
	}
	p.plan.steady = len(outdated) == 0 && !p.progress.active && !p.global && !p.needsMoreSlots
	state := p.service.GetUpdateStatus().GetState()
	switch {
	case len(outdated) > 0 && state == swarmv1.UpdateStatus_UNKNOWN:
		p.setUpdateStatus(swarmv1.UpdateStatus_UPDATING, "update in progress")
	case len(outdated) == 0 && p.progress.updating == 0 && p.progress.active:
		p.completeUpdate(state)
	}
	// Slots without a running task come first.
	slices.SortStableFunc(outdated, func(a, b *taskSlot) int {
		switch {
		case a.hasRunningTask() == b.hasRunningTask():
			return 0
		case a.hasRunningTask():
			return 1
		}
		return -1
	})
	now := p.updateCapacity(len(outdated))
	for _, slot := range outdated[:now] {
		p.replaceTask(slot)
	}
	for _, slot := range outdated[now:] {
		if slot.old != nil {
			p.startIfDue(slot, slot.old)
		}
	}
}

// isStarting reports whether a slot is still being changed by a previous update, for example when a
// service was scaled meanwhile. Such slots count towards the parallelism.
func (p *planner) isStarting(slot *taskSlot) bool {
	return slot.updated == nil && slot.current != nil && !isRunning(slot.current) && len(slot.tasks) > 1 && slot.acceptsTasks()
}

// isOutdated reports whether a slot has yet to be updated.
func (p *planner) isOutdated(slot *taskSlot) bool {
	if slot.current != nil || slot.updated != nil || !slot.acceptsTasks() {
		return false
	}
	return slot.old != nil || slot.last != nil && !p.isCurrent(slot.last)
}

// updateCapacity returns how many of n slots may be updated now.
func (p *planner) updateCapacity(n int) int {
	parallelism := uint64(1)
	if p.progress.config != nil {
		parallelism = p.progress.config.GetParallelism()
	}
	if parallelism == 0 {
		return n
	}
	return int(min(uint64(n), parallelism-min(parallelism, p.progress.updating)))
}

func (p *planner) replaceTask(slot *taskSlot) {
	p.plan.watchesTaskStart = true
	if slot.old != nil && !(p.progress.startFirst && isRunning(slot.old)) {
		p.shutdownTask(slot, slot.old)
	}
	p.createReplacement(slot)
}

// completeUpdate ends an update when the monitor period of the last new task is over.
func (p *planner) completeUpdate(state swarmv1.UpdateStatus_UpdateState) {
	switch {
	case p.progress.monitoredUntil.After(p.now):
		p.requeueAt(p.progress.monitoredUntil)
	case state == swarmv1.UpdateStatus_ROLLBACK_STARTED:
		p.setUpdateStatus(swarmv1.UpdateStatus_ROLLBACK_COMPLETED, "rollback completed")
	default:
		p.setUpdateStatus(swarmv1.UpdateStatus_COMPLETED, "update completed")
	}
}

func monitorPeriod(c *swarmv1.UpdateConfig) time.Duration {
	if c.GetMonitor() == nil {
		return defaultMonitorPeriod
	}
	return c.GetMonitor().AsDuration()
}
