package orchestrator

import (
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

const (
	defaultRestartDelay = 5 * time.Second
	// minBackoff is the delay between the second and the third task if both the first and the
	// second ended early, even if the service's restart delay is shorter. It doubles with each
	// further early end, up to the default delay, or up to backoffPerTask times the number of tasks
	// if that is longer. Without it, a service that cannot work would keep all managers busy.
	minBackoff     = 200 * time.Millisecond
	backoffPerTask = time.Millisecond
	// minUptime is the running time below which a task counts as having ended early: it probably
	// never worked.
	minUptime = 10 * time.Second
	// stopTimeoutMargin is how long a new task waits for the previous one to stop, in addition to
	// the stop grace period of the previous one.
	stopTimeoutMargin = time.Minute
)

// needsRestartDelay reports whether the restart delay applies to the replacement of t: t has
// failed, and the replacement has the same spec and may get the same node.
func (p *planner) needsRestartDelay(t *swarmv1.Task) bool {
	return tasks.EndedItself(t) && p.isCurrent(t) && !p.mustMove(t)
}

// restartDelay returns the time between the end of a task that ended by itself and the start of its
// replacement.
func (p *planner) restartDelay(after *swarmv1.Task) time.Duration {
	return p.backoff(p.earlyEnds(after))
}

// backoff returns the delay of the restart policy, or a longer one after several consecutive tasks
// that ended early.
func (p *planner) backoff(earlyEnds uint64) time.Duration {
	delay := defaultRestartDelay
	if d := p.restartPolicy().GetDelay(); d != nil {
		delay = d.AsDuration()
	}
	if earlyEnds == 0 {
		return delay
	}
	all := len(p.tasks)
	if p.part != nil {
		all = p.part.allTasks
	}
	longest := max(defaultRestartDelay, time.Duration(all)*backoffPerTask)
	return max(delay, min(minBackoff<<min(earlyEnds-1, 16), longest))
}

// earlyEnds returns how many consecutive tasks before t had ended early, or 0 if t has not.
func (p *planner) earlyEnds(t *swarmv1.Task) uint64 {
	if !p.endedEarly(t) {
		return 0
	}
	return extension.NotesOf(t).EarlyEnds
}

// endedEarly reports whether t ended early. The time for which t was ready and had to wait does not
// count as running time.
func (p *planner) endedEarly(t *swarmv1.Task) bool {
	return stateSince(t).Sub(created(t)) < minUptime+p.backoff(extension.NotesOf(t).EarlyEnds)
}

// mayCreateReplacement reports whether a replacement for a task may be created now. Usually it may
// as soon as the task has ended, and the replacement is prepared during the restart delay. But a
// task that fails while it is prepared, for example because its image does not exist, would fail
// again and again without a pause. So replacements of failed tasks are created no faster than the
// restart delay.
func (p *planner) mayCreateReplacement(last *swarmv1.Task) bool {
	if last == nil || !p.needsRestartDelay(last) {
		return true
	}
	next := p.deadline(created(last), p.restartDelay(last))
	if next.After(p.now) {
		p.requeueAt(next)
		return false
	}
	return true
}

// startTime returns when a task may start: when the previous tasks of the slot have stopped or
// their stop timeout has expired, and after a failure not before the restart delay is over. next is
// nil for a task that is being created.
func (p *planner) startTime(slot *taskSlot, next *swarmv1.Task) time.Time {
	since := p.now
	if next != nil {
		since = created(next)
	}
	wait := p.stopping[slotKey{slot.number, slot.node.GetId()}]
	var before *swarmv1.Task
	for _, t := range slot.tasks {
		if t == next || !wasAssigned(t) {
			continue
		}
		before = t
		if slot.isStopping(t) && !p.isFinished(t) && !p.isUnreachable(t) {
			wait = max(wait, stopTimeout(t))
		}
	}
	start := p.deadline(since, wait)
	if before != nil && p.needsRestartDelay(before) {
		if delayed := p.deadline(stateSince(before), p.restartDelay(before)); delayed.After(start) {
			start = delayed
		}
	}
	return start
}

// stopTimeout returns how long other tasks wait for t to stop. Two databases that write the same
// files are worse than a database that is down for a while.
func stopTimeout(t *swarmv1.Task) time.Duration {
	return t.GetSpec().GetContainer().GetStopGracePeriod().AsDuration() + stopTimeoutMargin
}
