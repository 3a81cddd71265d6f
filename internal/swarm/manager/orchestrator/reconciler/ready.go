package reconciler

import (
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file has the rules for readiness: a task that answers is not stopped for one that does not.

// isReady reports whether a task can take over from the one that it replaces. If neither of them is known to
// answer, it counts as ready after the update's monitor period.
func (p *planner) isReady(slot *taskSlot, t *swarmv1.Task) bool {
	if !tasks.Running(t) || p.isOvertaken(slot, t) {
		return false
	}
	readiness := extension.ReadinessOf(t.GetStatus())
	if readiness == extension.Ready || (readiness == extension.Started && p.update.skipMonitor) {
		return true
	}
	if tasks.OwesAnswer(t) {
		tolerated := p.update.config.GetFailureAction() == swarmv1.UpdateConfig_CONTINUE
		return !p.isAwaited(t) && (tolerated || !slices.ContainsFunc(slot.tasks, tasks.Answers))
	}
	return !p.mustWaitUntil(p.monitorEnd(t))
}

// answerTime returns how long the next task of a slot may take to answer, because a task there does.
func (p *planner) answerTime(slot *taskSlot, next *swarmv1.Task) (within time.Duration) {
	for _, old := range slot.tasks {
		within = max(within, tasks.AnswerTime(next, old, p.update.config))
	}
	return within
}

// inheritedAnswerTime returns how long the next task of a slot may take to answer, because the newest one had to, and
// no update has succeeded since.
func (p *planner) inheritedAnswerTime(slot *taskSlot, next *swarmv1.Task) time.Duration {
	if len(slot.tasks) == 0 {
		return 0
	}
	newest := p.newest(slot)
	if !p.update.active && !p.update.paused && p.isCurrent(newest) {
		return 0
	}
	return tasks.InheritedAnswerTime(next, newest, p.update.config)
}

// lagsBehind reports whether a slot's outdated task runs and does not answer, although that of another slot does.
func (p *planner) lagsBehind(slot *taskSlot) bool {
	return p.update.answering != nil && tasks.Running(slot.old) && !tasks.Answers(slot.old)
}

func isClosed(t *swarmv1.Task) bool {
	return tasks.Running(t) && extension.ReadinessOf(t.GetStatus()) == extension.Awaited
}

// isOvertaken reports whether t runs and accepts no connections, while the task before it has begun to accept them
// since t was created. The agent of t does not know that t has to answer.
func (p *planner) isOvertaken(slot *taskSlot, t *swarmv1.Task) bool {
	return isClosed(t) && !tasks.OwesAnswer(t) && p.answerTime(slot, t) > 0
}

// isAwaited reports whether a task owes an answer and still has time for it.
func (p *planner) isAwaited(t *swarmv1.Task) bool {
	return tasks.OwesAnswer(t) && p.mustWaitUntil(p.deadline(stateSince(t), extension.NotesOf(t).AnswerWithin))
}

// overdueTask returns a new task that has not answered in time, or nil. The update must fail then. The task runs on,
// because it may be migrating its data. A rollback does not fail for a task that it has found in place, unless an
// outdated one answers.
func (p *planner) overdueTask(slots []taskSlot) (overdue *swarmv1.Task) {
	allCount := !p.isRollingBack() || hasOldAnswer(slots)
	for i := range slots {
		t := slots[i].current
		if tasks.OwesAnswer(t) && !p.isAwaited(t) && (allCount || p.isFromUpdate(t)) {
			overdue = t
		}
	}
	return overdue
}

// hasOldAnswer reports whether an outdated task answers.
func hasOldAnswer(slots []taskSlot) bool {
	return slices.ContainsFunc(slots, func(slot taskSlot) bool { return tasks.Answers(slot.old) })
}

// mayBeMigrating reports whether the new version can write to files that outlast it, and no outdated task answers.
// It may then be the only version that can still read them.
func (p *planner) mayBeMigrating(slots []taskSlot) bool {
	keepsFiles := func(m *swarmv1.Mount) bool { return !m.GetReadonly() && m.GetType() != swarmv1.Mount_TMPFS }
	mounts := p.Service.GetSpec().GetTask().GetContainer().GetMounts()
	return slices.ContainsFunc(mounts, keepsFiles) && !hasOldAnswer(slots)
}
