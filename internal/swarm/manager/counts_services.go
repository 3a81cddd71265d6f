package manager

import (
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// ServiceCounts is the state of a service.
type ServiceCounts struct {
	Name string
	// Desired is the number of tasks that should run now. It excludes tasks that have completed and
	// need no restart, and tasks of global services on nodes that are down. Between its runs, a job
	// with a schedule lacks only the tasks that have failed or were interrupted.
	Desired, Running int
	// Pending has the tasks that should run and do not run yet. Failed has those that have failed in
	// the last ten minutes or were not replaced. The keys are reasons such as "no_node".
	Pending, Failed map[string]int
	// OutOfRestarts counts the desired tasks that have exited with 0, and have no restart attempts left.
	OutOfRestarts int
	// Exited counts the replicas that have exited with 0, and are restarted only after a failure. It is 0 for jobs.
	Exited int
	// UpdateState is the state of the last update, as in Docker's API; "" if there was none. The
	// service has been in this state since UpdateSince.
	UpdateState string
	UpdateSince time.Time
}

// recentFailure is how long a failure counts after the task was replaced.
const recentFailure = 10 * time.Minute

// serviceCounter counts the tasks of a service.
type serviceCounter struct {
	ServiceCounts
	service     *swarmv1.Service
	job, global bool
	active      int // tasks that run or are about to
	ended       bool
}

// countServices returns the state of each service. down has the nodes that are down.
func countServices(v *store.View, down map[string]bool, now time.Time) []ServiceCounts {
	counters := make(map[string]*serviceCounter, v.Services.Len())
	for s := range v.Services.All() {
		if skeplabel.IsOneOff(s) || skeplabel.IsInTest(s) {
			continue // its user sees how it ends, and needs no alert
		}
		c := &serviceCounter{service: s, job: tasks.IsJob(s), global: tasks.IsGlobal(s)}
		c.Name = s.GetSpec().GetAnnotations().GetName()
		c.UpdateState, c.UpdateSince = updateState(s)
		counters[s.GetId()] = c
	}
	since := now.Add(-recentFailure)
	for t := range v.Tasks.Unordered() {
		if c := counters[t.GetServiceId()]; c != nil {
			c.add(v, t, down, since)
		}
	}
	all := make([]ServiceCounts, 0, len(counters))
	for id, c := range counters {
		c.finish(v, id, since)
		all = append(all, c.ServiceCounts)
	}
	return all
}

// updateState returns the state of a service's last update, and since when it has had it.
func updateState(s *swarmv1.Service) (state string, since time.Time) {
	u := s.GetUpdateStatus()
	switch u.GetState() {
	case swarmv1.UpdateStatus_UNKNOWN:
		return "", time.Time{}
	case swarmv1.UpdateStatus_UPDATING, swarmv1.UpdateStatus_ROLLBACK_STARTED:
		since = u.GetStartedAt().AsTime()
	case swarmv1.UpdateStatus_COMPLETED, swarmv1.UpdateStatus_ROLLBACK_COMPLETED:
		since = u.GetCompletedAt().AsTime()
	default:
		if s.GetLastScaling() != nil { // the time of the pause is lost, and the start is nearest to it
			since = u.GetStartedAt().AsTime()
		}
	}
	if since.Unix() <= 0 { // a paused service was last written when it was paused
		since = s.GetMeta().GetUpdatedAt().AsTime()
	}
	return stateName(u.GetState()), since
}

func hasFailed(t *swarmv1.Task) bool {
	state := t.GetStatus().GetState()
	return state == swarmv1.TaskState_FAILED || state == swarmv1.TaskState_REJECTED && !extension.Evicted(t.GetStatus())
}

func (c *serviceCounter) add(v *store.View, t *swarmv1.Task, down map[string]bool, since time.Time) {
	if !tasks.Counts(c.service, t) {
		return
	}
	switch {
	case !tasks.Active(t):
		c.ended = c.ended || tasks.EndedItself(t) || tasks.Interrupted(c.service, t)
		if hasFailed(t) && t.GetStatus().GetTimestamp().AsTime().After(since) {
			c.addFailure(t)
		}
	case down[t.GetNodeId()]: // its last state may be outdated
	case t.GetStatus().GetState() == swarmv1.TaskState_RUNNING:
		c.active++
		c.Running++
	default:
		if old := v.Tasks.Get(extension.Predecessor(t)); old == nil || !tasks.Active(old) {
			c.active++ // otherwise its slot is counted already
		}
		increment(&c.Pending, extension.PendingReason(t.GetStatus()))
	}
}

func (c *serviceCounter) addFailure(t *swarmv1.Task) {
	increment(&c.Failed, extension.FailureReason(t.GetStatus()))
}

func increment(counts *map[string]int, reason extension.Reason) {
	if *counts == nil {
		*counts = map[string]int{}
	}
	(*counts)[string(reason)]++
}

// finish computes what depends on all tasks of the service.
func (c *serviceCounter) finish(v *store.View, id string, since time.Time) {
	if skeplabel.IsStopped(c.service) { // it lacks nothing, so it must cause no alert
		c.ServiceCounts = ServiceCounts{Name: c.Name, Running: c.Running}
		return
	}
	replicas := int(c.service.GetSpec().GetReplicated().GetReplicas())
	var completed, failed int
	if c.ended && (c.job || c.global || c.active < replicas) {
		for _, t := range tasks.NotReplaced(c.service, v.Tasks.ByService(id), v.Nodes.Get) {
			switch {
			case tasks.OutOfRestarts(c.service, t):
				failed++
				c.OutOfRestarts++
			case t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE:
				completed++
			case hasFailed(t):
				failed++
				if !t.GetStatus().GetTimestamp().AsTime().After(since) {
					c.addFailure(t)
				}
			case tasks.Interrupted(c.service, t):
				failed++
			}
		}
	}
	if !c.job && c.service.GetSpec().GetTask().GetRestart().GetCondition() == swarmv1.RestartPolicy_ON_FAILURE {
		c.Exited = completed
	}
	switch job := c.service.GetSpec().GetReplicatedJob(); {
	case c.global:
		c.Desired = c.active + failed
	case job != nil && tasks.BetweenRuns(c.service):
		c.Desired = min(int(job.GetMaxConcurrent()), failed)
	case job != nil:
		c.Desired = min(int(job.GetMaxConcurrent()), int(job.GetTotalCompletions())-completed)
	default:
		c.Desired = replicas - completed
	}
	c.Desired = max(c.Desired, 0)
}
