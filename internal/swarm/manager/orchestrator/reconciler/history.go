package reconciler

import (
	"math"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// defaultHistoryLimit is the number of tasks kept for each slot if the cluster's spec has no limit.
const defaultHistoryLimit = 5

// historyLimit returns the number of tasks to keep for each slot; negative for all.
func (p *planner) historyLimit() int {
	o := p.Cluster.GetSpec().GetOrchestration()
	if o == nil {
		return defaultHistoryLimit
	}
	return int(o.GetTaskHistoryRetentionLimit())
}

// pruneHistory deletes tasks of a slot down to the history limit, except for those that later plans need. It begins
// with the one that has ended first: a task may outlive newer ones that were to replace it.
func (p *planner) pruneHistory(slot *taskSlot) {
	if len(slot.tasks) < 2 {
		return
	}
	limit := p.historyLimit()
	excess := len(slot.tasks) - limit
	if limit < 0 || excess <= 0 {
		return
	}
	// The newest task is kept. While it is starting, its predecessor is kept too, for startTime and progressOf.
	keep := p.newest(slot)
	if keep == slot.current && !tasks.Running(keep) {
		keep = slot.tasks[len(slot.tasks)-2]
	}
	failures := p.countedFailures(slot)
	byEnd := func(a, b *swarmv1.Task) int { return stateSince(a).Compare(stateSince(b)) }
	for _, t := range slices.SortedStableFunc(slices.Values(slot.tasks), byEnd) {
		switch {
		case excess == 0:
			return
		case tasks.Wanted(t), !p.isFinished(t), t == keep, slices.Contains(failures, t):
		case t == slot.updated && p.update.stage == inProgress, p.completesSlot(t):
			// Later plans read from t whether the update or the job has succeeded in this slot.
		default:
			p.add(&Change{Delete: []*swarmv1.Task{t}})
			excess--
		}
	}
}

// countedFailures returns the tasks that restartCount needs for a restart policy with a window: the
// failures in the window and the last one before it, oldest first.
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
		if !created(t).After(p.Now.Add(-window)) {
			failures = failures[:0]
		}
		failures = append(failures, t)
	}
	needed := int(min(attempts, math.MaxInt32)) + 1
	return failures[max(0, len(failures)-needed):]
}

// prunePreviousRuns deletes the oldest tasks of a job's previous runs, down to the history limit of each
// slot.
func (p *planner) prunePreviousRuns(slots []taskSlot) {
	if len(p.previousRuns) == 0 || p.historyLimit() < 0 {
		return
	}
	room := make(map[slotKey]int, len(slots))
	for i := range slots {
		room[slots[i].key()] = p.historyLimit() - len(slots[i].tasks)
	}
	slices.SortFunc(p.previousRuns, byAge)
	for _, t := range slices.Backward(p.previousRuns) {
		key := p.slotKeyOf(t)
		_, hasSlot := room[key]
		if !hasSlot && p.global && p.Nodes.Get(key.node) != nil {
			room[key] = p.historyLimit() // the node is drained, or no longer meets the constraints
		}
		room[key]--
		if room[key] < 0 && p.isFinished(t) {
			p.add(&Change{Delete: []*swarmv1.Task{t}})
		}
	}
}
