package simulation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file checks that no task starts before what it waits for. A task may start once it has a node.

// orderState is what the check of the start order remembers.
type orderState struct {
	// awaited has, for each image of the latest deployment, the images of that deployment that must be ready first.
	awaited map[string][]string
	// ready has the images that have served or have completed their job.
	ready map[string]bool
	// readyAt is when a service was last seen ready, by its name.
	readyAt map[string]time.Time
	// jobAt is when a job was last seen, by its name. The scheduler may have decided just before its removal.
	jobAt map[string]time.Time
	// started has the images of which a task has got a node.
	started map[string]bool
}

func imageOf(spec *swarmv1.TaskSpec) string { return spec.GetContainer().GetImage() }

// onDeploy is called before a user deploys a stack, in which the named services have new images.
func (r *invariants) onDeploy(specs []*swarmv1.ServiceSpec, changed []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.order.awaited = map[string][]string{}
	for _, s := range specs {
		for _, before := range specs {
			name := before.GetAnnotations().GetName()
			waits := slices.Contains(skeplabel.AfterOf(s.GetAnnotations()), name)
			bothNew := slices.Contains(changed, name) && slices.Contains(changed, s.GetAnnotations().GetName())
			// A job with a schedule does not run because it is deployed.
			if waits && bothNew && before.GetAnnotations().GetLabels()[skeplabel.Schedule] == "" {
				image := imageOf(s.GetTask())
				r.order.awaited[image] = append(r.order.awaited[image], imageOf(before.GetTask()))
			}
		}
	}
}

// forgetDeployment is called if the latest deployment is incomplete, or a user overrides a part of it.
func (r *invariants) forgetDeployment() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.order.awaited = nil
}

// noteReady records the jobs, and the services that are ready. It is called with the view before each transaction
// and after it.
func (o *orderState) noteReady(view *store.View) {
	for s := range view.Services.All() {
		if tasks.IsJob(s) {
			o.jobAt[s.GetSpec().GetAnnotations().GetName()] = time.Now()
		}
		var complete uint64
		isOpen := false
		for t := range view.Tasks.ByService(s.GetId()) {
			switch {
			case !tasks.IsJob(s) && tasks.Serves(t):
				o.ready[imageOf(t.GetSpec())], o.readyAt[s.GetSpec().GetAnnotations().GetName()] = true, time.Now()
			case !tasks.IsJob(s) || !tasks.InRun(s, t):
			case t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE:
				complete++
			case tasks.IsGlobal(s) && tasks.Wanted(t):
				isOpen = true
			}
		}
		if !isOpen && complete >= max(1, s.GetSpec().GetReplicatedJob().GetTotalCompletions()) {
			o.ready[imageOf(s.GetSpec().GetTask())], o.readyAt[s.GetSpec().GetAnnotations().GetName()] = true, time.Now()
		}
	}
}

// checkStartOrder checks a task that has just got its node.
func (r *invariants) checkStartOrder(view *store.View, t *swarmv1.Task) (broken []string) {
	s := view.Services.Get(t.GetServiceId())
	isRollback := strings.HasPrefix(s.GetUpdateStatus().GetState().String(), "ROLLBACK")
	isReplacement := (r.order.started[imageOf(t.GetSpec())] || isRollback) && !tasks.IsJob(s)
	r.order.started[imageOf(t.GetSpec())] = true
	justUpdated := time.Since(r.updatedAt[s.GetId()]) < time.Second // the scheduler may have decided before
	for _, name := range skeplabel.AfterOf(s.GetSpec().GetAnnotations()) {
		hadName := slices.Contains(skeplabel.AfterOf(t.GetServiceAnnotations()), name)
		isJob := time.Since(r.order.jobAt[name]) < time.Second
		before := view.Services.ByName(name)
		wasMissing := before == nil || time.Since(before.GetMeta().GetCreatedAt().AsTime()) < time.Second
		if justUpdated || (isReplacement && (!hadName || isJob || wasMissing)) {
			continue
		}
		r.counts["tasks that wait for a service"]++
		if time.Since(r.order.readyAt[name]) > time.Second {
			broken = append(broken, fmt.Sprintf("%s may start, and %s is not ready", taskName(t), name))
		}
	}
	for _, image := range r.order.awaited[imageOf(t.GetSpec())] {
		r.counts["tasks that wait for a release"]++
		if !r.order.ready[image] {
			broken = append(broken, fmt.Sprintf("%s may start, and %s of its release is not ready", taskName(t), image))
		}
	}
	return broken
}

// starved returns a task that waits for a job although its service has run, and has no task left in that slot.
func starved(view *store.View) string {
	for t := range view.Tasks.All() {
		s := view.Services.Get(t.GetServiceId())
		if tasks.IsJob(s) || !strings.HasPrefix(t.GetStatus().GetErr(), "waits for job") {
			continue
		}
		hasServed, serves := false, false
		for other := range view.Tasks.ByService(s.GetId()) {
			if slotKeyOf(other) == slotKeyOf(t) && other.GetId() != t.GetId() {
				isPrevious := other.GetSpecVersion().GetIndex() == s.GetPreviousSpecVersion().GetIndex()
				hasServed = hasServed || (isPrevious && behaviour(other) == server && tasks.EndedItself(other))
				serves = serves || tasks.Wanted(other)
			}
		}
		if hasServed && !serves {
			return taskName(t) + " waits for a job, and the previous version does not serve meanwhile"
		}
	}
	return ""
}

// waitsForJobOnItsNode reports whether a task says so, and a global job that it awaits is indeed not complete there.
func waitsForJobOnItsNode(view *store.View, s *swarmv1.Service, t *swarmv1.Task) bool {
	return slices.ContainsFunc(skeplabel.AfterOf(s.GetSpec().GetAnnotations()), func(name string) bool {
		job := view.Services.ByName(name)
		for run := range view.Tasks.ByService(job.GetId()) {
			isComplete := run.GetStatus().GetState() == swarmv1.TaskState_COMPLETE
			if run.GetNodeId() == t.GetNodeId() && tasks.InRun(job, run) && isComplete {
				return false
			}
		}
		return tasks.Active(t) && t.GetStatus().GetErr() == "waits for job "+name+" to complete on this node"
	})
}
