package contents

import (
	"fmt"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	// startLimit is how long the services of a test may take to work. That is the default of a restore.
	startLimit = 10 * time.Minute
	// settleTime is how long they must all keep working.
	settleTime = 10 * time.Second
	// maxFailures is how often the tasks of one service may fail.
	maxFailures = 3
)

// Judge follows the services of a test, until they work or one has failed.
type Judge struct {
	// Stack is the saved stack, and Test the one in which its snapshot is restored.
	Stack, Test string
	// Began is the time at which the services could start.
	Began time.Time

	// failed has the tasks that have failed, in the order in which they were seen. The store keeps only the last few.
	failed []*swarmv1.Task
	// excused is how many of them failed while another service was in its first start.
	excused      int
	workingSince time.Time
}

// Verdict is the state of a test.
type Verdict struct {
	// Ready and Running have the short names of the services, once they all work. Those in Running have neither passed a
	// health check nor opened a port.
	Ready, Running []string
	IsDone         bool
	// Waiting says what the test waits for.
	Waiting string
	// Err says why the test has failed. Culprit is the task whose log has the cause, or nil.
	Err     error
	Culprit *swarmv1.Task
}

// Observe returns the verdict for the present state.
func (j *Judge) Observe(v *store.View, now time.Time) Verdict {
	services := records.ServicesOf(v, j.Test)
	slices.SortFunc(services, func(a, b *swarmv1.Service) int { return strings.Compare(nameOf(a), nameOf(b)) })
	if len(services) == 0 {
		return Verdict{IsDone: true, Err: fmt.Errorf("its stack %s was removed meanwhile", j.Test)}
	}
	var verdict Verdict
	var waiting []*swarmv1.Service
	for _, s := range services {
		j.noteFailures(v, s)
		switch replicas := s.GetSpec().GetReplicated().GetReplicas(); {
		case replicas == 0:
		case j.countWorking(v, s, now) < replicas:
			waiting = append(waiting, s)
		case tasks.Ready(newestTask(v, s)), hasDoneItsWork(s, newestTask(v, s)):
			verdict.Ready = append(verdict.Ready, j.shortName(s))
		default:
			verdict.Running = append(verdict.Running, j.shortName(s))
		}
	}
	if len(waiting) > 0 {
		j.workingSince = time.Time{}
		return j.judgeWaiting(v, waiting, now)
	}
	if j.workingSince.IsZero() {
		j.workingSince = now
	}
	verdict.IsDone = len(verdict.Ready)+len(verdict.Running) == 0 || now.Sub(j.workingSince) >= settleTime
	return verdict
}

func (j *Judge) shortName(s *swarmv1.Service) string {
	return strings.TrimPrefix(nameOf(s), j.Test+"_")
}

func (j *Judge) noteFailures(v *store.View, s *swarmv1.Service) {
	for t := range v.Tasks.ByService(s.GetId()) {
		isKnown := slices.ContainsFunc(j.failed, func(known *swarmv1.Task) bool { return known.GetId() == t.GetId() })
		if tasks.EndedItself(t) && !hasDoneItsWork(s, t) && !isKnown {
			j.failed = append(j.failed, t)
		}
	}
}

// hasDoneItsWork reports whether a task has ended well, in a service that is meant to end.
func hasDoneItsWork(s *swarmv1.Service, t *swarmv1.Task) bool {
	policy := s.GetSpec().GetTask().GetRestart()
	return t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE && policy != nil && policy.GetCondition() != swarmv1.RestartPolicy_ANY
}

// countWorking counts the tasks that have passed their health check, or accept connections. A worker often has the image of a
// server and never listens, so a task need not listen if those of production run without that.
func (j *Judge) countWorking(v *store.View, s *swarmv1.Service, now time.Time) (count uint64) {
	original := v.Services.ByName(j.Stack + "_" + j.shortName(s))
	var running []*swarmv1.Task
	if original != nil {
		running = slices.DeleteFunc(slices.Collect(v.Tasks.ByService(original.GetId())), func(t *swarmv1.Task) bool { return !tasks.Running(t) })
	}
	mustListen := slices.ContainsFunc(running, tasks.Ready)
	for t := range v.Tasks.ByService(s.GetId()) {
		isSilent := tasks.Running(t) && tasks.Wanted(t) && (len(running) > 0 || tasks.NeverListens(t, now))
		if tasks.Serves(t) || isSilent && !mustListen || hasDoneItsWork(s, t) {
			count++
		}
	}
	return count
}

// judgeWaiting is Observe while some services do not work. An application may fail until its database has recovered, so
// failures count only once no service is still in its first start.
func (j *Judge) judgeWaiting(v *store.View, waiting []*swarmv1.Service, now time.Time) Verdict {
	var names []string
	isStarting := false
	for _, s := range waiting {
		names = append(names, j.shortName(s))
		t := newestTask(v, s)
		isStarting = isStarting || len(failuresOf(s, j.failed)) == 0 && !extension.WaitsForOthers(t.GetStatus()) && !extension.CheckFails(t.GetStatus())
	}
	if isStarting {
		j.excused = len(j.failed)
	}
	isLate := now.Sub(j.Began) > startLimit
	for _, first := range j.failed {
		s := v.Services.Get(first.GetServiceId())
		if !slices.Contains(waiting, s) {
			continue
		}
		failures := failuresOf(s, j.failed)
		isGivenUp := slices.ContainsFunc(tasks.NotReplaced(s, v.Tasks.ByService(s.GetId()), v.Nodes.Get), func(t *swarmv1.Task) bool {
			return !tasks.Wanted(t) && !hasDoneItsWork(s, t)
		})
		if isLate || !isStarting && isGivenUp || len(failuresOf(s, j.failed[j.excused:])) >= maxFailures {
			last := failures[len(failures)-1]
			return Verdict{IsDone: true, Culprit: last, Err: fmt.Errorf("the service %s fails on the restored data: %s", j.shortName(s), stateOf(last))}
		}
	}
	if !isLate {
		return Verdict{Waiting: "Waiting for " + words.List(names) + "."}
	}
	// A service that waits for another one is not the cause.
	i := max(0, slices.IndexFunc(waiting, func(s *swarmv1.Service) bool { return !extension.WaitsForOthers(newestTask(v, s).GetStatus()) }))
	t := newestTask(v, waiting[i])
	err := fmt.Errorf("the service %s does not work after %s: %s", names[i], words.Duration(startLimit), stateOf(t))
	return Verdict{IsDone: true, Culprit: t, Err: err}
}

func failuresOf(s *swarmv1.Service, failed []*swarmv1.Task) []*swarmv1.Task {
	return slices.DeleteFunc(slices.Clone(failed), func(t *swarmv1.Task) bool { return t.GetServiceId() != s.GetId() })
}

// newestTask returns the last task that a service has got, or nil.
func newestTask(v *store.View, s *swarmv1.Service) (newest *swarmv1.Task) {
	for t := range v.Tasks.ByService(s.GetId()) {
		if newest == nil || t.GetMeta().GetCreatedAt().AsTime().After(newest.GetMeta().GetCreatedAt().AsTime()) {
			newest = t
		}
	}
	return newest
}

// stateOf says why a task does not work. t may be nil.
func stateOf(t *swarmv1.Task) string {
	switch status := t.GetStatus(); {
	case t == nil:
		return "it has no task"
	case tasks.Running(t):
		return "it accepts no connections"
	case status.GetState() == swarmv1.TaskState_COMPLETE:
		return "it ends with the status 0"
	case status.GetErr() != "":
		return status.GetErr()
	default:
		return status.GetMessage()
	}
}
