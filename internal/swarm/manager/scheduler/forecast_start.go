package scheduler

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file adds to a forecast what the replacements of the lost tasks need to become ready: their dependencies, and time.

// isWorking reports whether a task runs on a node that is up, and does not lack the readiness that its previous version had.
// A task that never opens its ports works too, as a worker does whose image is that of a web server.
func isWorking(view *store.View, t *swarmv1.Task) bool {
	return isUp(view, t) && !tasks.OwesReadiness(t)
}

// isUp reports whether a task runs on a node that is up, and is meant to.
func isUp(view *store.View, t *swarmv1.Task) bool {
	return tasks.Wanted(t) && tasks.Running(t) && !tasks.NodeDown(view.Nodes.Get(t.GetNodeId()))
}

// isOpeningPorts reports whether a task takes no connections yet, although it is meant to: it publishes ports, or is the writer
// of some data. How long it needs is not known before then.
func isOpeningPorts(t *swarmv1.Task, now time.Time) bool {
	isServer := len(t.GetEndpoint().GetPorts()) > 0 || extension.NotesOf(t).SoleWriter
	return isServer && !tasks.Serves(t) && !tasks.NeverListens(t, now)
}

// isStarting reports whether a service has a task on its way, and the tasks before that one have not failed.
func isStarting(view *store.View, s *swarmv1.Service) bool {
	for t := range view.Tasks.ByService(s.GetId()) {
		if tasks.Active(t) && extension.NotesOf(t).EarlyEnds == 0 && !extension.Stranded(t.GetStatus()) {
			return true
		}
	}
	return false
}

// lastStartTime returns how long the newest task of a service that has become ready took for that. It is zero for a job.
func lastStartTime(view *store.View, s *swarmv1.Service) time.Duration {
	if tasks.IsJob(s) {
		return 0
	}
	var last *swarmv1.Task
	for t := range view.Tasks.ByService(s.GetId()) {
		isReady := tasks.Running(t) && extension.ReadinessOf(t.GetStatus()) != extension.Awaited
		wasMeasured := tasks.Ended(t) && extension.NotesOf(t).StartTime > 0
		if (isReady || wasMeasured) && (last == nil || records.ByAge(last, t) < 0) {
			last = t
		}
	}
	return extension.NotesOf(last).StartTime
}

// timeUntilReady returns the start time of a service without a working task, after that of the services that it still waits for.
// known has the results so far.
func timeUntilReady(view *store.View, s *swarmv1.Service, known map[*swarmv1.Service]time.Duration) time.Duration {
	works := func(t *swarmv1.Task) bool { return isWorking(view, t) }
	if _, isKnown := known[s]; isKnown || slices.ContainsFunc(slices.Collect(view.Tasks.ByService(s.GetId())), works) {
		return known[s]
	}
	known[s] = 0 // ends a cycle
	var wait time.Duration
	for _, before := range startorder.Dependencies(view, s) {
		if before.Awaited {
			wait = max(wait, timeUntilReady(view, before.Service, known))
		}
	}
	known[s] = wait + lastStartTime(view, s)
	return known[s]
}

// checkStart sets the start time of a service that gets a new task, and asks the start order whether that task could start now.
func (l nodeLoss) checkStart(v *verdict) {
	view := l.round.view
	v.startTime = lastStartTime(view, v.service)
	isConfirmed := func(*swarmv1.Task) bool { return true } // followDependencies looks at the tasks that are lost
	for t := range view.Tasks.ByService(v.service.GetId()) {
		if t.GetNodeId() != l.node.GetId() || !isWorking(view, t) {
			continue
		}
		wait, _ := startorder.TaskReason(view, v.service, t, l.round.now, isConfirmed)
		if wait.Text == "" {
			continue
		}
		awaited := wait.Cause.GetSubject()
		reason := "a new task of " + records.NameOf(v.service) + " " + wait.Text
		if isStarting(view, view.Services.ByName(awaited)) { // as during a move or an update
			v.Doubt = forecast.Doubt{Cause: forecast.NotReady, Reason: reason}
		} else {
			v.Obstacle = &forecast.Obstacle{Cause: forecast.Dependency, Reason: reason, Remedy: "get " + awaited + " running, or end that dependency"}
		}
		return
	}
	// The start order lets the task go without these, but nothing shows that its program can.
	for _, before := range startorder.Dependencies(view, v.service) {
		runs := func(t *swarmv1.Task) bool { return isWorking(view, t) }
		all := slices.Collect(view.Tasks.ByService(before.Service.GetId()))
		isMissing := skeplabel.IsStopped(before.Service) || shouldRun(before.Service, all)
		if isMissing && !slices.ContainsFunc(all, runs) {
			reason := fmt.Sprintf("%s depends on %s, which does not run", records.NameOf(v.service), records.NameOf(before.Service))
			v.Doubt = forecast.Doubt{Cause: forecast.NotReady, Reason: reason}
		}
	}
}

// followDependencies passes each verdict on to the services that wait for its service.
func (l nodeLoss) followDependencies(all []*verdict) {
	isDone := map[*verdict]bool{}
	var follow func(*verdict)
	follow = func(v *verdict) {
		if isDone[v] {
			return
		}
		isDone[v] = true
		for _, before := range startorder.Dependencies(l.round.view, v.service) {
			i := slices.IndexFunc(all, func(other *verdict) bool { return other.service == before.Service })
			if i >= 0 && before.Awaited && !l.servesElsewhere(before.Service) {
				follow(all[i])
				v.waitFor(all[i])
			}
		}
	}
	for _, v := range all {
		follow(v)
	}
}

// servesElsewhere reports whether the start order would find a ready task of a service on a machine that is left.
func (l nodeLoss) servesElsewhere(s *swarmv1.Service) bool {
	for t := range l.round.view.Tasks.ByService(s.GetId()) {
		if tasks.Serves(t) && !l.reserved.isLost(t.GetNodeId()) {
			return true
		}
	}
	return false
}

// waitFor makes a verdict no better than that of a service which must be ready first.
func (v *verdict) waitFor(before *verdict) {
	v.Outage = max(v.Outage, before.readyAfter())
	v.Doubt = cmp.Or(v.Doubt, before.Doubt)
	if v.Obstacle == nil && before.Obstacle != nil {
		v.Obstacle = &forecast.Obstacle{
			Cause: forecast.Dependency, Remedy: before.Obstacle.Remedy, IsPending: before.Obstacle.IsPending,
			Reason: fmt.Sprintf("%s waits for %s, and %s", records.NameOf(v.service), records.NameOf(before.service), before.Obstacle.Reason),
		}
	}
}
