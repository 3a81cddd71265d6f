package reconciler

import (
	"cmp"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	defaultMonitorPeriod = 5 * time.Second
	// contentDelay delays an update that was caused by new content of a config or secret. `docker stack
	// deploy` changes configs one by one and then the services, and that should cause only one update.
	contentDelay = 2 * time.Second
)

// update is the service's latest update or rollback. It does not change during a plan.
type update struct {
	config     *swarmv1.UpdateConfig
	stage      stage
	rollback   bool
	startFirst bool
	// skipsMonitor makes new tasks of unknown readiness count as ready as soon as they run. It is set once one
	// of them has outlasted the monitor period, so that later batches need not wait that long.
	skipsMonitor bool
}

// stage is the state of an update or a rollback.
type stage uint8

const (
	noUpdate stage = iota // none has begun since a user changed the service
	inProgress
	paused // it has failed, and waits for a user
	completed
)

func stageOf(s *swarmv1.Service) stage {
	switch s.GetUpdateStatus().GetState() {
	case swarmv1.UpdateStatus_UPDATING, swarmv1.UpdateStatus_ROLLBACK_STARTED:
		return inProgress
	case swarmv1.UpdateStatus_PAUSED, swarmv1.UpdateStatus_ROLLBACK_PAUSED:
		return paused
	case swarmv1.UpdateStatus_COMPLETED, swarmv1.UpdateStatus_ROLLBACK_COMPLETED:
		return completed
	}
	return noUpdate
}

// loadUpdate sets p.update.
func (p *planner) loadUpdate(stage stage) {
	u := &p.update
	u.stage, u.rollback, u.config = stage, tasks.RolledBack(p.Service), p.Service.GetSpec().GetUpdate()
	if u.rollback {
		u.config = p.Service.GetSpec().GetRollback()
	}
	u.startFirst = u.config.GetOrder() == swarmv1.UpdateConfig_START_FIRST && !p.mustStopFirst()
	u.skipsMonitor = stage == inProgress && u.startFirst && slices.ContainsFunc(p.Tasks, func(t *swarmv1.Task) bool {
		hasUnknownReadiness := tasks.Serves(t) && !tasks.Ready(t)
		return hasUnknownReadiness && p.isFromUpdate(t) && !p.monitorEnd(t).After(p.Now)
	})
}

func (u update) isUnfinished() bool { return u.stage == inProgress || u.stage == paused }

// ignoresFailures reports whether the update goes on however many tasks fail.
func (u update) ignoresFailures() bool {
	return u.config.GetFailureAction() == swarmv1.UpdateConfig_CONTINUE
}

// toleratesFailures reports whether the update may go on after a task has failed.
func (u update) toleratesFailures() bool {
	return u.ignoresFailures() || u.config.GetMaxFailureRatio() > 0
}

func (u update) monitorPeriod() time.Duration {
	if period := u.config.GetMonitor(); period != nil {
		return period.AsDuration()
	}
	return defaultMonitorPeriod
}

// allowsAnother reports whether the parallelism allows one more slot beside those that are busy.
func (u update) allowsAnother(busy int) bool {
	if u.config == nil {
		return busy == 0
	}
	return u.config.GetParallelism() == 0 || uint64(busy) < u.config.GetParallelism()
}

func (p *planner) updateStart() time.Time { return p.Service.GetUpdateStatus().GetStartedAt().AsTime() }

// isFromUpdate reports whether t has the current spec and was created since the update began.
func (p *planner) isFromUpdate(t *swarmv1.Task) bool {
	return !created(t).Before(p.updateStart()) && p.isCurrent(t)
}

// findUpdatedTask returns the first task that the update created in a slot, or nil. That task decides whether
// the update succeeds there. Tasks that the managers stopped, for example in a drain, are ignored; tasks that
// failed or completed on their own count.
func (p *planner) findUpdatedTask(slot *taskSlot) *swarmv1.Task {
	if p.update.stage == noUpdate || p.job || (p.global && tasks.NodeDown(slot.node)) {
		return nil
	}
	for _, t := range slot.tasks {
		if (tasks.Wanted(t) || tasks.EndedItself(t)) && p.isFromUpdate(t) {
			return t
		}
	}
	return nil
}

// isUpdating reports whether an update is in progress or begins. A completed one may have slots left, too.
func (p *planner) isUpdating() bool {
	hasWork := p.summary.begins || p.summary.count[queued] > 0 || p.summary.handingOver
	return p.update.stage == inProgress || (hasWork && p.update.stage != paused)
}

// continueUpdate replaces the tasks of queued slots, as many at a time as the parallelism allows.
func (p *planner) continueUpdate(slots []taskSlot) {
	start := p.deadline(p.updateStart(), contentDelay)
	if extension.UpdateReason(p.Service) == swarmv1.UpdateStatus_NEW_CONTENT && start.After(p.Now) {
		p.requeueAt(start)
		return
	}
	p.advanceStatus(slots)

	queue := make([]*taskSlot, 0, p.summary.count[queued])
	for i := range slots {
		switch slot := &slots[i]; slot.progress {
		case queued:
			queue = append(queue, slot)
		case inFlight, inRetry:
			_, until := p.judge(slot, slot.current)
			p.requeueAt(until)
			p.requeueAt(p.holdsTurnUntil(slot))
			p.requeueAt(p.awaitsProofUntil(slot))
		}
	}
	slices.SortStableFunc(queue, byCostOfReplacing)
	busy := p.summary.count[inFlight] + p.summary.count[inRetry]
	for i, slot := range queue {
		if p.update.allowsAnother(busy + i) {
			p.replace(slot)
		} else if slot.old != nil {
			p.startIfDue(slot, slot.old)
		}
	}
}

func byCostOfReplacing(a, b *taskSlot) int { return costOfReplacing(a) - costOfReplacing(b) }

// costOfReplacing ranks a queued slot. Slots that do not serve come first: replacing them interrupts nothing.
func costOfReplacing(slot *taskSlot) int {
	switch t := cmp.Or(slot.old, slot.leaving); {
	case !tasks.Running(t):
		return 0
	case !tasks.Ready(t):
		return 1
	}
	return 2
}

// replace creates a task with the current spec in an outdated slot. A running task is stopped later.
func (p *planner) replace(slot *taskSlot) {
	// If a task on a drained node still runs, slot.old is a replacement that has not got ready.
	if slot.old != nil && (!tasks.Running(slot.old) || slot.outlastsDrain()) {
		p.stop(slot, slot.old)
	}
	p.place(slot)
}
