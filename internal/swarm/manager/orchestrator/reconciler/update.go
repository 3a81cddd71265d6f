package reconciler

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	defaultMonitorPeriod = 5 * time.Second
	// contentDelay delays an update that was caused by new content of a config or secret. `docker stack
	// deploy` changes configs one by one and then the services, and that should cause only one update.
	contentDelay = 2 * time.Second
)

// update is the state of the service's latest update or rollback. It is computed anew for each plan.
type update struct {
	config     *swarmv1.UpdateConfig
	startFirst bool
	active     bool // the update is in progress
	paused     bool // the update has failed, and waits for the user
	// tracked enables findUpdatedTask. It is false for jobs, paused updates, and services without an update.
	tracked bool
	started time.Time

	// newFailures has the tasks that failed the update since the last plan.
	newFailures map[*swarmv1.Task]bool
	// monitoredUntil is when the monitor period of the latest new task ends.
	monitoredUntil time.Time
	// skipMonitor makes tasks of unknown readiness count as ready as soon as they run. It is set when the
	// first of them has survived the monitor period, so that later batches need not wait that long.
	skipMonitor bool
	// waiting is the number of outdated slots that continueUpdate has found, and postponed the number of those
	// that it has left to later plans.
	waiting, postponed int
	// interrupted is the number of slots that are between the stop of a task and the start of its successor.
	interrupted uint64
	// handingOver is set if a running task has a successor.
	handingOver bool
	// proven is set if the update is paused, and a replica has been serving with the new version for a while.
	proven bool
	// migrating is set if the update waits for an overdue task.
	migrating bool
	// keepsSurplus is set if the service has more slots than replicas, because some are on trial.
	keepsSurplus bool
	// answering is an outdated task that answers, or nil.
	answering *swarmv1.Task
}

// loadUpdate reads the service's update status, and selects the update or rollback configuration.
func (p *planner) loadUpdate() {
	u, spec, status := &p.update, p.Service.GetSpec(), p.Service.GetUpdateStatus()
	switch status.GetState() {
	case swarmv1.UpdateStatus_UPDATING:
		u.config, u.active = spec.GetUpdate(), true
	case swarmv1.UpdateStatus_PAUSED:
		u.config, u.paused = spec.GetUpdate(), true
	case swarmv1.UpdateStatus_ROLLBACK_STARTED:
		u.config, u.active = spec.GetRollback(), true
	case swarmv1.UpdateStatus_ROLLBACK_PAUSED:
		u.config, u.paused = spec.GetRollback(), true
	case swarmv1.UpdateStatus_ROLLBACK_COMPLETED:
		u.config = spec.GetRollback()
	default:
		u.config = spec.GetUpdate()
	}
	u.startFirst = u.config.GetOrder() == swarmv1.UpdateConfig_START_FIRST && !p.mustStopFirst()
	u.tracked = status != nil && !u.paused && !p.job
	u.started = status.GetStartedAt().AsTime()
	if u.tracked && u.active && status.GetStartedAt() == nil {
		// A rollback that a user requested has no start time yet.
		p.setUpdateStatus(status.GetState(), status.GetMessage())
		u.started = p.Now
	}
}

// findUpdatedTask returns the first task that the update created in a slot, or nil. That task decides whether
// the update succeeds there. Tasks that the managers stopped, for example in a drain, are ignored; tasks that
// failed or completed on their own count.
func (p *planner) findUpdatedTask(slot *taskSlot) *swarmv1.Task {
	if !p.update.tracked || (p.global && tasks.NodeDown(slot.node)) {
		return nil
	}
	for _, t := range slot.tasks {
		if (tasks.Wanted(t) || tasks.EndedItself(t)) && p.isFromUpdate(t) {
			return t
		}
	}
	return nil
}

// isFromUpdate reports whether t has the current spec and was created since the update began.
func (p *planner) isFromUpdate(t *swarmv1.Task) bool {
	return !created(t).Before(p.update.started) && p.isCurrent(t)
}

// evaluateUpdate pauses an active update, or rolls it back, if too many of its tasks have failed.
func (p *planner) evaluateUpdate(slots []taskSlot) (rolledBack bool) {
	if !p.update.active {
		return false
	}
	var affected, failed int
	var lastFailed *swarmv1.Task
	for i := range slots {
		slot := &slots[i]
		if slot.updated != nil || slot.needsUpdate() {
			affected++
		}
		switch t := slot.updated; {
		case t.GetStatus().GetState() < swarmv1.TaskState_RUNNING:
		case !tasks.EndedItself(t) && (!extension.EndedWithEngine(t.GetStatus()) || p.mayRestart(slot, t)):
			p.monitor(t)
		case p.countsAsFailure(t):
			failed++
			lastFailed = t
		}
	}
	config := p.update.config
	if config.GetFailureAction() == swarmv1.UpdateConfig_CONTINUE {
		return false
	}
	if failed > 0 && float32(failed)/float32(affected) > config.GetMaxFailureRatio() {
		because := " due to failure or early termination of task " + lastFailed.GetId()
		if p.wantsRollback() && p.hasOutlastedMonitor(lastFailed) && p.mayBeMigrating(slots) {
			p.pauseUpdate(because + "; it is not rolled back, because the task may have migrated its data")
			return false
		}
		return p.failUpdate(because)
	}
	t := p.overdueTask(slots)
	if t == nil {
		return false
	}
	if p.mayBeMigrating(slots) {
		p.awaitMigration()
		return false
	}
	return p.failUpdate(" because task " + t.GetId() + " " + extension.NoConnectionsMessage(extension.NotesOf(t).AnswerWithin))
}

// awaitMigration keeps the update in progress without a time limit, and says why in its status.
func (p *planner) awaitMigration() {
	p.update.migrating = true
	status := p.Service.GetUpdateStatus()
	if extension.AwaitsMigration(status) {
		return
	}
	p.setUpdateStatus(status.GetState(), extension.MigrationMessage(status.GetMessage()))
	p.plan.Service.UpdateStatus.StartedAt = timestamppb.New(p.update.started)
}

// monitor records the monitor period of a new task that has started and has not failed.
func (p *planner) monitor(t *swarmv1.Task) {
	end := p.monitorEnd(t)
	p.update.monitoredUntil = later(p.update.monitoredUntil, end)
	survived := tasks.Running(t) && !end.After(p.Now)
	if survived && extension.ReadinessOf(t.GetStatus()) == extension.Started {
		p.update.skipMonitor = true
	}
}

// countsAsFailure reports whether t ended within the monitor period, or while it owed an answer. New failures are
// added to newFailures; planner.stop persists them in the task's notes for later plans.
func (p *planner) countsAsFailure(t *swarmv1.Task) bool {
	if !tasks.Wanted(t) {
		return extension.NotesOf(t).UpdateFailed
	}
	if p.hasOutlastedMonitor(t) && !p.Runs[t.GetId()].OwedAnswer {
		return false
	}
	if p.update.newFailures == nil {
		p.update.newFailures = make(map[*swarmv1.Task]bool)
	}
	p.update.newFailures[t] = true
	return true
}

// hasOutlastedMonitor reports whether a task that has just ended is known to have run for the monitor period.
func (p *planner) hasOutlastedMonitor(t *swarmv1.Task) bool {
	run, known := p.Runs[t.GetId()]
	return known && t.GetStatus().GetTimestamp().AsTime().Sub(run.Since) > p.monitorPeriod()
}

// failUpdate pauses the update or rolls it back, depending on its configuration.
func (p *planner) failUpdate(because string) (rolledBack bool) {
	if !p.wantsRollback() {
		p.pauseUpdate(because)
		return false
	}
	if extension.IsLateUpdate(p.Service.GetUpdateStatus()) { // the new version may have been serving for weeks
		p.pauseUpdate(because + "; it is not rolled back, because other nodes had this version before")
		return false
	}
	if p.RollbackObstacle != nil {
		if obstacle := p.RollbackObstacle(p.Service); obstacle != "" {
			p.pauseUpdate(because + "; it cannot be rolled back, because " + obstacle)
			return false
		}
	}
	p.setUpdateStatus(swarmv1.UpdateStatus_ROLLBACK_STARTED, "update rolled back"+because)
	s := p.plan.Service
	s.Spec, s.SpecVersion = skeplabel.KeepReplicas(s.GetPreviousSpec(), s.GetSpec()), s.GetPreviousSpecVersion()
	s.PreviousSpec, s.PreviousSpecVersion = nil, nil
	return true
}

// toleratesFailures reports whether the update may go on after a task has failed.
func (p *planner) toleratesFailures() bool {
	config := p.update.config
	return config.GetFailureAction() == swarmv1.UpdateConfig_CONTINUE || config.GetMaxFailureRatio() > 0
}

// wantsRollback reports whether the update is configured to roll back if it fails, and has a spec to return to.
func (p *planner) wantsRollback() bool {
	configured := p.update.config.GetFailureAction() == swarmv1.UpdateConfig_ROLLBACK
	return configured && !p.isRollingBack() && p.Service.GetPreviousSpec() != nil
}

// pauseUpdate pauses the update or the rollback.
func (p *planner) pauseUpdate(because string) {
	if p.isRollingBack() {
		p.setUpdateStatus(swarmv1.UpdateStatus_ROLLBACK_PAUSED, "rollback paused"+because)
	} else {
		p.setUpdateStatus(swarmv1.UpdateStatus_PAUSED, "update paused"+because)
	}
	p.update.paused = true
	if p.update.keepsSurplus {
		p.requeueAt(p.Now) // the next plan removes those slots
	}
}

// continueUpdate replaces the tasks of outdated slots, as many at a time as the parallelism allows. It
// also sets the update status when an update begins or completes.
func (p *planner) continueUpdate(slots []taskSlot) {
	if p.update.paused {
		return
	}
	since, newContent := extension.ContentUpdate(p.Service)
	if newContent && p.mustWaitUntil(p.deadline(since, contentDelay)) {
		return
	}
	var waiting []*taskSlot
	var inFlight uint64
	heldBack := false
	underWay := p.mustJudgeAgain(slots)
	for i := range slots {
		underWay = underWay || slots[i].isUnderWay()
		switch slot := &slots[i]; {
		case slot.planner != nil:
			heldBack = true
		case p.isInFlight(slot):
			inFlight++
		case slot.needsUpdate():
			waiting = append(waiting, slot)
		}
	}
	p.update.waiting = len(waiting)
	if len(waiting) > 0 {
		inFlight += p.countOnProbation(slots)
	}
	switch {
	case (len(waiting) > 0 || underWay || heldBack) && p.Service.GetUpdateStatus().GetState() == swarmv1.UpdateStatus_UNKNOWN:
		p.setUpdateStatus(swarmv1.UpdateStatus_UPDATING, p.beginMessage(slots))
		if p.overdueTask(slots) != nil {
			p.requeueAt(p.Now) // the next plan fails the update again
		}
	case len(waiting) == 0 && inFlight == 0 && !heldBack && p.update.active:
		p.completeUpdate(slots)
	case p.global && !p.toleratesFailures() && slices.ContainsFunc(waiting, (*taskSlot).hasRunningTask):
		p.reopenUpdate()
	}

	// Slots that do not serve come first: replacing them interrupts nothing.
	cost := func(slot *taskSlot) int {
		switch {
		case !slot.hasRunningTask():
			return 0
		case p.lagsBehind(slot):
			return 1
		}
		return 2
	}
	slices.SortStableFunc(waiting, func(a, b *taskSlot) int { return cost(a) - cost(b) })
	batch := p.batchSize(len(waiting), inFlight)
	p.update.postponed = len(waiting) - batch
	for _, slot := range waiting[:batch] {
		p.replace(slot)
	}
	for _, slot := range waiting[batch:] {
		if slot.old != nil {
			p.startIfDue(slot, slot.old)
		}
	}
}

// beginMessage returns the message of an update that begins, or that a user has resumed.
func (p *planner) beginMessage(slots []taskSlot) string {
	if p.global && slices.ContainsFunc(slots, func(slot taskSlot) bool { return tasks.Serves(slot.current) }) {
		return extension.MessageLateUpdate
	}
	return "update in progress"
}

// reopenUpdate makes a completed update or rollback active again, for nodes that were down or paused. Otherwise it
// would replace their tasks one after the other, even if each new one fails.
func (p *planner) reopenUpdate() {
	switch p.Service.GetUpdateStatus().GetState() {
	case swarmv1.UpdateStatus_COMPLETED:
		p.setUpdateStatus(swarmv1.UpdateStatus_UPDATING, extension.MessageLateUpdate)
	case swarmv1.UpdateStatus_ROLLBACK_COMPLETED:
		p.setUpdateStatus(swarmv1.UpdateStatus_ROLLBACK_STARTED, "rollback in progress on the remaining nodes")
	}
}

// isUnderWay reports whether a slot that waits for nothing still needs an update to judge its new task: that task has
// replaced another one and owes an answer, or this plan has created it for an outdated one that had crashed.
func (slot *taskSlot) isUnderWay() bool {
	replacesCrashed := slot.phase == endedOutdated && slot.hasNewTask() && tasks.EndedItself(slot.last)
	if replacesCrashed {
		return true
	}
	return tasks.OwesAnswer(slot.current) && (slot.old != nil || extension.NotesOf(slot.current).Succeeds != "")
}

// mustJudgeAgain reports whether a version that has failed still owes an answer. An update that is resumed then fails
// again, although it has no task left to replace. It must not roll back a version that may have migrated its data.
func (p *planner) mustJudgeAgain(slots []taskSlot) bool {
	if !swarmv1.HasFailedVersion(p.Service) || (p.wantsRollback() && p.mayBeMigrating(slots)) {
		return false
	}
	resumed := p.Service.GetMeta().GetUpdatedAt().AsTime() // later tasks may be of a version that has recovered
	return slices.ContainsFunc(slots, func(slot taskSlot) bool {
		return tasks.OwesAnswer(slot.current) && created(slot.current).Before(resumed)
	})
}

// isInFlight reports whether a slot counts towards the update's parallelism.
func (p *planner) isInFlight(slot *taskSlot) bool {
	if t := slot.updated; t != nil {
		starting := t.GetStatus().GetState() < swarmv1.TaskState_RUNNING
		if starting || p.mustWaitUntil(p.deadline(stateSince(t), p.update.config.GetDelay().AsDuration())) {
			return true
		}
	}
	switch {
	case slot.hasNewTask():
		return !tasks.EndedItself(slot.updated) // else it is another attempt after a failure that the update tolerates
	case slot.current == nil:
		return false
	case tasks.Running(slot.current):
		return slot.phase == startingFirst && p.keepsOldTask(slot)
	}
	// slot.current is still starting. If this update has no task here and the slot has earlier tasks,
	// slot.current may be from an update that this one superseded. Count the slot, so that both updates
	// together stay within the parallelism.
	return slot.updated == nil && len(slot.tasks) > 1 && slot.acceptsTasks()
}

// batchSize returns how many of the waiting slots may be updated now.
func (p *planner) batchSize(waiting int, inFlight uint64) int {
	parallelism := uint64(1)
	if p.update.config != nil {
		parallelism = p.update.config.GetParallelism()
	}
	if parallelism == 0 {
		return waiting // unlimited
	}
	return int(min(uint64(waiting), parallelism-min(parallelism, inFlight)))
}

// replace creates a task with the current spec in an outdated slot. A running task is stopped later.
func (p *planner) replace(slot *taskSlot) {
	// If a task on a drained node still runs, slot.old is a replacement that has not got ready.
	outlastsDrain := func(t *swarmv1.Task) bool { return !slot.isStopping(t) && p.mayOutlastDrain(t) }
	if slot.old != nil && (!tasks.Running(slot.old) || slices.ContainsFunc(slot.tasks, outlastsDrain)) {
		p.stop(slot, slot.old)
	}
	p.place(slot)
}

// completeUpdate ends the update when its tasks have answered, and the monitor period of the last one is over.
func (p *planner) completeUpdate(slots []taskSlot) {
	// Only the first attempt in a slot counts: an update that tolerates failures may make further ones for ever.
	isAwaited := func(slot taskSlot) bool { return !tasks.EndedItself(slot.updated) && p.isAwaited(slot.current) }
	if p.update.migrating || p.mustWaitUntil(p.update.monitoredUntil) || slices.ContainsFunc(slots, isAwaited) {
		return
	}
	state, message := swarmv1.UpdateStatus_COMPLETED, "update completed"
	if p.isRollingBack() {
		state, message = swarmv1.UpdateStatus_ROLLBACK_COMPLETED, "rollback completed"
	}
	remark, worksNowhere := p.outcome(slots)
	p.setUpdateStatus(state, message+remark)
	p.plan.Service.FailedVersion = nil
	if worksNowhere {
		p.plan.Service.FailedVersion = p.Service.GetSpecVersion()
	}
}

// outcome returns what a completed update has left undone, as the end of its message, and whether the new version has
// failed in all slots. That happens if the update tolerates failures, or a node is paused.
func (p *planner) outcome(slots []taskSlot) (remark string, worksNowhere bool) {
	var left, closed, failed, working int
	// Closed ports are a fault if the version has to answer. The task of a replica added later does not know that.
	mustAnswer := slices.ContainsFunc(slots, func(slot taskSlot) bool { return tasks.OwesAnswer(slot.current) })
	for i := range slots {
		switch slot := &slots[i]; {
		case tasks.Running(slot.old) && !slot.isStopping(slot.old):
			left++
		case mustAnswer && isClosed(slot.current):
			closed++
		case tasks.EndedItself(slot.updated) && p.countsAsFailure(slot.updated) && !tasks.Answers(slot.current):
			failed++
		default:
			working++
		}
	}
	const format = ", but %d of %d tasks %s; see docker service ps"
	switch {
	case left > 0:
		remark = fmt.Sprintf(format, left, len(slots), "were not replaced")
	case closed > 0:
		remark = fmt.Sprintf(format, closed, len(slots), "accept no connections")
	case failed > 0:
		remark = fmt.Sprintf(format, failed, len(slots), "ended soon after their start")
	}
	return remark, working == 0 && remark != ""
}

// setUpdateStatus sets the status that `docker service update` shows. The messages are worded like Docker's.
func (p *planner) setUpdateStatus(state swarmv1.UpdateStatus_UpdateState, message string) {
	if p.plan.Service == nil {
		p.plan.Service = swarmv1.Shallow(p.Service)
	}
	status := &swarmv1.UpdateStatus{State: state, Message: message}
	status.StartedAt = p.plan.Service.GetUpdateStatus().GetStartedAt()
	switch state {
	case swarmv1.UpdateStatus_UPDATING, swarmv1.UpdateStatus_ROLLBACK_STARTED:
		status.StartedAt = timestamppb.New(p.Now)
	case swarmv1.UpdateStatus_COMPLETED, swarmv1.UpdateStatus_ROLLBACK_COMPLETED:
		status.CompletedAt = timestamppb.New(p.Now)
	}
	p.plan.Service.UpdateStatus = status
}

func (p *planner) isRollingBack() bool {
	return p.Service.GetUpdateStatus().GetState() == swarmv1.UpdateStatus_ROLLBACK_STARTED
}

func (p *planner) monitorPeriod() time.Duration {
	if period := p.update.config.GetMonitor(); period != nil {
		return period.AsDuration()
	}
	return defaultMonitorPeriod
}

// monitorEnd returns when the monitor period of a running task ends.
func (p *planner) monitorEnd(t *swarmv1.Task) time.Time {
	return p.deadline(stateSince(t), p.monitorPeriod())
}
