package model

import (
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// MaxHistory is how many starts, and how many failures, a History keeps.
const MaxHistory = 2000

// History has the starts and failures of a service's tasks, including those that the swarm has deleted since.
type History struct {
	Starts, Failures []time.Time // in the order in which they were seen
	// Complete is the time since which none is missing. It is zero if some may be missing at any time, because
	// the tasks are polled.
	Complete time.Time
}

// history is the mutable form of History. Views share its slices, so they are only appended to.
type history struct {
	starts, failures []time.Time
	dropped          time.Time // the latest time that was dropped because of MaxHistory
}

// add appends t to all, and drops the first element beyond MaxHistory.
func (h *history) add(all []time.Time, t time.Time) []time.Time {
	if len(all) >= MaxHistory {
		h.dropped, all = later(h.dropped, all[0]), all[1:]
	}
	return append(all, t)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// record counts the start and the failure of a task, once each. old is its previous state, or nil.
func (c *cluster) record(old, now *taskState) {
	h, t := &c.service(now.service).history, &now.base
	now.started, now.failed = old != nil && old.started, old != nil && old.failed
	if !now.started && t.hasStarted() {
		at := t.Since
		if !t.Running() { // the API has no time for the start of a task that has ended
			at = t.Created
		}
		now.started, h.starts = true, h.add(h.starts, at)
	}
	if !now.failed && t.Failed() {
		now.failed, h.failures = true, h.add(h.failures, t.Since)
		if c.loaded {
			c.addEvent(c.failure(now))
		}
	}
}

// hasStarted reports whether the status shows that the task's program has run. A task that was shut down
// without an exit code may never have.
func (t *Task) hasStarted() bool {
	switch swarm.TaskState(t.State) {
	case swarm.TaskStateRunning, swarm.TaskStateComplete:
		return true
	case swarm.TaskStateShutdown:
		return t.ExitCode != 0
	}
	return t.Cause.GetExitCode() != 0
}

// watchFrom records that all changes of tasks are seen from now on, or with a zero time, that they are not.
func (c *cluster) watchFrom(now time.Time) {
	c.watched = now
	for _, s := range c.services {
		s.full = nil
	}
}

// historyOf returns the history of a service for views.
func (c *cluster) historyOf(s *serviceState) History {
	out := History{Starts: s.history.starts, Failures: s.history.failures}
	if !c.watched.IsZero() {
		out.Complete = later(c.watched, s.history.dropped)
	}
	return out
}
