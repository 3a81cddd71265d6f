package orchestrator

import (
	"math"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

// defaultHistoryLimit is the number of tasks kept for each slot if the cluster's spec has no limit.
const defaultHistoryLimit = 5

func (p *planner) historyLimit() int {
	o := p.cluster.GetSpec().GetOrchestration()
	if o == nil {
		return defaultHistoryLimit
	}
	return int(o.GetTaskHistoryRetentionLimit())
}

// pruneHistory removes the oldest tasks of a slot until it has no more than the history limit. It
// keeps tasks that later decisions need: those that have not stopped, the last one, failures that
// count towards a restart policy with a window, and the task by which an update is evaluated.
func (p *planner) pruneHistory(slot *taskSlot) {
	if len(slot.tasks) < 2 {
		return
	}
	limit := p.historyLimit()
	excess := len(slot.tasks) - limit
	if limit < 0 || excess <= 0 {
		return
	}
	counted := p.countedFailures(slot)
	last := slot.tasks[len(slot.tasks)-1]
	if last == slot.current && !isRunning(last) {
		// The task before it determines when the new one may start, and shows that this slot is
		// being updated.
		last = slot.tasks[len(slot.tasks)-2]
		p.plan.watchesTaskStart = true
	}
	for _, t := range slot.tasks {
		if excess == 0 {
			break
		}
		if len(counted) > 0 && t == counted[0] {
			counted = counted[1:]
			continue
		}
		if tasks.Wanted(t) || !p.isFinished(t) || t == last || t == slot.updated && p.progress.active || t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE && p.job {
			continue
		}
		p.addStep(&step{remove: []*swarmv1.Task{t}})
		excess--
	}
}

// countedFailures returns the failures that determine whether the restart policy allows another
// attempt. For a policy with a window, these are the failures in the window and the last one before
// it.
func (p *planner) countedFailures(slot *taskSlot) []*swarmv1.Task {
	attempts, window := p.restartPolicy().GetMaxAttempts(), p.restartPolicy().GetWindow().AsDuration()
	if attempts == 0 || window <= 0 {
		return nil
	}
	var failures []*swarmv1.Task
	for _, t := range slot.tasks {
		if !tasks.EndedItself(t) || !p.isCurrent(t) {
			continue
		}
		if !created(t).After(p.now.Add(-window)) {
			failures = failures[:0]
		}
		failures = append(failures, t)
	}
	return failures[max(0, len(failures)-int(min(attempts, math.MaxInt32))-1):]
}
