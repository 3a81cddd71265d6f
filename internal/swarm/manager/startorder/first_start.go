package startorder

import (
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// A restore stores all services at once, so no client starts them in order. This file gives their first tasks the order of
// a deploy, also for the dependencies that are not awaited. A task that replaces another one never waits here.

const (
	// firstStartLimit ends the wait for a dependency that does not come up, or is in a cycle.
	firstStartLimit = 2 * time.Minute
	// listenTime is how long a task may take to open its ports, as in a deploy. A worker may never do that.
	listenTime = 10 * time.Second
)

// firstStartReason returns why the first tasks of s wait for a dependency that was stored together with it, or no wait.
func firstStartReason(view *store.View, s *swarmv1.Service, now time.Time) (reason extension.Wait, recheck time.Time) {
	if s.GetDeployment().GetId() == "" || now.Sub(deployedAt(s)).Abs() > firstStartLimit || hasStarted(view, s) {
		return reason, recheck
	}
	exists := func(name string) bool { return view.Services.ByName(name) != nil }
	seen := map[string]bool{s.GetSpec().GetAnnotations().GetName(): true}
	for queue := []*swarmv1.Service{s}; len(queue) > 0; queue = queue[1:] {
		for _, d := range skeplabel.DependenciesOf(queue[0].GetSpec().GetAnnotations()) {
			name, _ := d.Find(stackOf(s), exists)
			before := view.Services.ByName(name)
			if seen[name] || !deployedTogether(before, s) {
				continue
			}
			seen[name] = true
			if isStarting(view, before, now) {
				return extension.ServiceWait("service %s to start", name), now.Add(time.Second)
			}
			queue = append(queue, before)
		}
	}
	return reason, recheck
}

// hasStarted reports whether a task of s has a node, or has had one since s was stored.
func hasStarted(view *store.View, s *swarmv1.Service) bool {
	for t := range view.Tasks.ByService(s.GetId()) {
		isLater := !t.GetMeta().GetCreatedAt().AsTime().Before(deployedAt(s))
		if wasLetThrough(t) && (isLater || tasks.Wanted(t)) {
			return true
		}
	}
	return false
}

// isStarting reports whether a service should have a task that works, and has none.
func isStarting(view *store.View, s *swarmv1.Service, now time.Time) bool {
	if skeplabel.IsStopped(s) || tasks.IsJob(s) || !tasks.IsGlobal(s) && s.GetSpec().GetReplicated().GetReplicas() == 0 {
		return false
	}
	for t := range view.Tasks.ByService(s.GetId()) {
		since := t.GetStatus().GetAppliedAt().AsTime()
		isSilent := tasks.Running(t) && tasks.Wanted(t) && now.Sub(since) >= listenTime
		hasCompleted := t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE && since.After(deployedAt(s))
		if tasks.Serves(t) || isSilent || hasCompleted {
			return false
		}
	}
	return true
}
