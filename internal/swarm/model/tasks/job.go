package tasks

import (
	"iter"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// InRun reports whether a task belongs to the current run of its job.
func InRun(job *swarmv1.Service, t *swarmv1.Task) bool {
	return t.GetJobIteration().GetIndex() == job.GetJobStatus().GetJobIteration().GetIndex()
}

// BetweenRuns reports whether a job with a schedule waits for its first or its next run.
func BetweenRuns(job *swarmv1.Service) bool {
	status := job.GetJobStatus()
	isIdle := status.GetLastExecution() == nil || status.GetEndedAt() != nil
	return isIdle && IsJob(job) && skeplabel.ScheduleOf(job.GetSpec()) != nil
}

// Interrupted reports whether the swarm has stopped a task that is never restarted, such as for a drain or after the
// loss of its node.
func Interrupted(s *swarmv1.Service, t *swarmv1.Task) bool {
	policy := s.GetSpec().GetTask().GetRestart()
	isTriedOnce := policy != nil && policy.GetCondition() == swarmv1.RestartPolicy_NONE
	return isTriedOnce && t.GetDesiredState() == swarmv1.TaskState_SHUTDOWN && !EndedItself(t)
}

// JobFailed reports whether the current run of a job cannot complete: a task has failed or was interrupted,
// and the restart policy allows no other attempt. all has the tasks of the job.
func JobFailed(job *swarmv1.Service, all iter.Seq[*swarmv1.Task]) bool {
	failed := make(map[Place]bool)
	for t := range all {
		if !InRun(job, t) {
			continue
		}
		at := PlaceOf(job, t)
		switch complete := t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE; {
		case complete, Active(t):
			failed[at] = false
		case EndedItself(t), Interrupted(job, t):
			if _, known := failed[at]; !known {
				failed[at] = true
			}
		}
	}
	for _, f := range failed {
		if f {
			return true
		}
	}
	return false
}
