package simulation

import (
	"fmt"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// This file checks that a job runs once for each due time. It knows the schedules that users draw, and does not
// use the parser of the product.

// maxLateness is how long after its due time a run may begin. Several elections in a row take less.
const maxLateness = 15 * time.Second

// clock is what the managers know about the times of a job.
type clock struct {
	schedule string
	since    time.Time // when the label was set, or the last run began
	idle     time.Time // when the end of that run was stored; zero before
}

// nextDue returns the first time after a given one at which the job is due.
func (c clock) nextDue(after time.Time) time.Time {
	if rest, ok := strings.CutPrefix(c.schedule, "@every "); ok {
		every, _ := time.ParseDuration(strings.Fields(rest)[0])
		return after.Add(every).Truncate(time.Second)
	}
	period := time.Minute
	if strings.HasPrefix(c.schedule, "*/2 ") {
		period *= 2
	}
	return after.Truncate(period).Add(period)
}

// overdue returns a due time for which no run has begun, or zero.
func (c clock) overdue() time.Time {
	after := c.since
	if !strings.Contains(c.schedule, "running=replace") {
		if c.idle.IsZero() {
			return time.Time{}
		}
		if c.idle.After(after) {
			after = c.idle
		}
	}
	if due := c.nextDue(after); c.schedule != "" && time.Since(due) > maxLateness {
		return due
	}
	return time.Time{}
}

// checkSchedule checks a change of a job. old is nil for a new one.
func (r *invariants) checkSchedule(old, job *swarmv1.Service, requested bool) (broken []string) {
	name, c := job.GetSpec().GetAnnotations().GetName(), r.clocks[job.GetId()]
	if due := c.overdue(); !due.IsZero() {
		broken = append(broken, fmt.Sprintf("%s has not run at %s", name, due.Format(time.TimeOnly)))
	}
	status := job.GetJobStatus()
	if old != nil && old.GetJobStatus().GetJobIteration().GetIndex() != status.GetJobIteration().GetIndex() {
		began := status.GetLastExecution().AsTime()
		if !requested {
			r.counts["runs by the clock"]++
			if c.schedule == "" || began.Before(c.nextDue(c.since)) {
				broken = append(broken, name+" runs though it is not due")
			}
		}
		c.since, c.idle = began, time.Time{}
	}
	if schedule := job.GetSpec().GetAnnotations().GetLabels()[skeplabel.Schedule]; schedule != c.schedule {
		c.schedule, c.since = schedule, job.GetMeta().GetUpdatedAt().AsTime()
	}
	if c.idle.IsZero() && (status.GetLastExecution() == nil || status.GetEndedAt() != nil) {
		c.idle = time.Now()
	}
	r.clocks[job.GetId()] = c
	return broken
}

// isOverdue reports whether a job has missed a due time.
func (r *invariants) isOverdue(job *swarmv1.Service) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.clocks[job.GetId()].overdue().IsZero()
}
