package control

import (
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// deployment is how long docker stack deploy may take from its first config to its last service. It
// changes them one by one, and a rollback is to undo all of it.
const deployment = 30 * time.Second

// setPrevious makes the old spec of a service the one to which it can be rolled back. The spec before that
// remains if the service is still being updated to new content of a config, or if the old spec has failed
// or could not start.
func setPrevious(view *store.View, service, old *swarmv1.Service) {
	hasNewContent := extension.UpdateReason(old) == swarmv1.UpdateStatus_NEW_CONTENT
	if !hasNewContent || time.Since(old.GetUpdateStatus().GetStartedAt().AsTime()) >= deployment {
		setPreviousIfWorking(view, service, old)
	}
}

// setPreviousIfWorking is setPrevious for a change that is known to belong to another deployment.
func setPreviousIfWorking(view *store.View, service, old *swarmv1.Service) {
	if skeplabel.IsHeld(old.GetSpec()) || hasFailedEverywhere(view, old) || startorder.HoldsBack(view, old, time.Now()) {
		return
	}
	service.PreviousSpec, service.PreviousSpecVersion = old.GetSpec(), old.GetSpecVersion()
}

// withoutPrevious returns a copy of a service that has no previous spec.
func withoutPrevious(s *swarmv1.Service) *swarmv1.Service {
	s = store.Copy(s)
	s.PreviousSpec, s.PreviousSpecVersion = nil, nil
	return s
}

// checkPreviousNetworks returns an error if a network of a service's previous spec has been removed.
func checkPreviousNetworks(view *store.View, service *swarmv1.Service) error {
	for _, a := range service.GetPreviousSpec().GetTask().GetNetworks() {
		if view.Networks.Get(a.GetTarget()) != nil {
			continue
		}
		return status.Errorf(codes.NotFound, "network %s not found: the previous version of service %s uses it, and "+
			"it has been removed, so the service cannot be rolled back; a new network with the same name does not "+
			"count. Set the previous values with docker service update (docker service inspect shows them as "+
			"PreviousSpec), or deploy them again",
			describeRemovedNetwork(view, service, a.GetTarget()), service.GetSpec().GetAnnotations().GetName())
	}
	return nil
}

// describeRemovedNetwork returns the ID of a network, with its name if an old task of the service still has it.
func describeRemovedNetwork(view *store.View, service *swarmv1.Service, id string) string {
	for t := range view.Tasks.ByService(service.GetId()) {
		for _, a := range t.GetNetworks() {
			name := a.GetNetwork().GetSpec().GetAnnotations().GetName()
			if a.GetNetwork().GetId() == id && name != "" {
				return fmt.Sprintf("%s (%s)", name, id)
			}
		}
	}
	return id
}

// hasFailedEverywhere reports whether an update has failed or waits for a task to get a node or to get ready, and no
// task of the new version works.
// One that runs between crashes does not. If no outdated task is left, the new version must never have
// worked: it may else have run for months since the failure.
func hasFailedEverywhere(view *store.View, s *swarmv1.Service) bool {
	state := s.GetUpdateStatus().GetState()
	hasFailed := swarmv1.HasFailedVersion(s)
	isStuck := hasFailed || state == swarmv1.UpdateStatus_PAUSED
	if (!isStuck && state != swarmv1.UpdateStatus_UPDATING) || s.GetPreviousSpec() == nil {
		return false
	}
	if hasFailed && s.GetSpec().GetReplicated() != nil && s.GetSpec().GetReplicated().GetReplicas() == 0 {
		return true // it has had no task since
	}
	// A comparison of specs is slow, and gives the same result for thousands of tasks.
	type kind struct {
		spec     *swarmv1.TaskSpec
		version  uint64
		prepared bool
	}
	outdated := map[kind]bool{}
	var owes, runsClosed bool
	for t := range view.Tasks.ByService(s.GetId()) {
		k := kind{t.GetSpec(), t.GetSpecVersion().GetIndex(), tasks.Prepared(t)}
		switch {
		case !tasks.Wanted(t), outdated[k]:
		case !tasks.UpToDate(s, t):
			outdated[k] = true
		case tasks.OwesReadiness(t), extension.NotesOf(t).ReadyWithin > 0 && !tasks.Running(t):
			owes = true
		case extension.Unschedulable(t.GetStatus()), extension.LacksVolume(t.GetStatus()):
			owes = true
		case extension.CheckFails(t.GetStatus()):
			owes = true
		case !tasks.Running(t), isBetweenCrashes(t):
		case tasks.Serves(t):
			return false
		default:
			runsClosed = true
		}
	}
	// Closed ports are no fault, unless the version has to answer. A replica that was added later does not know that.
	if !owes && (runsClosed || !isStuck) {
		return false
	}
	return len(outdated) > 0 || hasNeverWorked(view, s)
}

// provenUptime is how long a task of unknown readiness must run to count as working.
const provenUptime = 10 * time.Second

// hasNeverWorked reports whether a task of the service's version has failed the update or has yet to answer, and none
// answers or has served for more than a moment.
func hasNeverWorked(view *store.View, s *swarmv1.Service) bool {
	var failed, owes, runsClosed, endedLate bool
	for t := range view.Tasks.ByService(s.GetId()) {
		if !tasks.UpToDate(s, t) {
			continue
		}
		notes := extension.NotesOf(t)
		isProven := tasks.Running(t) && time.Since(t.GetStatus().GetTimestamp().AsTime()) > provenUptime
		isClosed := extension.ReadinessOf(t.GetStatus()) == extension.Awaited
		if tasks.Ready(t) || (isProven && !isClosed) {
			return false
		}
		endedLate = endedLate || notes.EarlyEnds < notes.Restarts
		failed = failed || notes.UpdateFailed || notes.Restarts > 0
		owes = owes || notes.ReadyWithin > 0 || extension.CheckFails(t.GetStatus())
		runsClosed = runsClosed || isProven
	}
	if runsClosed {
		return owes // earlier tasks may have run long, too, without ever answering
	}
	return (owes || failed) && !endedLate
}

// isBetweenCrashes reports whether a running task has started a moment ago, after another one had ended early.
func isBetweenCrashes(t *swarmv1.Task) bool {
	return extension.NotesOf(t).EarlyEnds > 0 && time.Since(t.GetStatus().GetTimestamp().AsTime()) < time.Minute
}

// leavesUpdateAlone reports whether the service's update must stay as it is, despite a new spec. requested is the number
// of replicas that the user has asked for, which a scaling policy may have overridden in spec.
//
// An update in progress stays if the spec replaces no tasks: it would else forget its failures, and the version that
// it can return to. A paused update stays if the user only scales: it would else replace a replica that works.
func leavesUpdateAlone(view *store.View, s *swarmv1.Service, spec *swarmv1.ServiceSpec, requested uint64) bool {
	old := s.GetSpec()
	removesAll := spec.GetReplicated() != nil && spec.GetReplicated().GetReplicas() == 0
	if s.GetUpdateStatus().GetState() == swarmv1.UpdateStatus_UPDATING {
		sameTasks := swarmv1.Shallow(old)
		sameTasks.Task = spec.GetTask()
		return !removesAll && tasks.SameSpec(sameTasks, old) && !tasks.ReplacesTasks(old, spec)
	}
	if !swarmv1.UpdatePaused(s) {
		return false
	}
	if removesAll && hasReplacedAll(view, s) && !hasFailedEverywhere(view, s) {
		return false // the new version has recovered, so the replicas must not come back with the previous one
	}
	replicas := old.GetReplicated().GetReplicas()
	return requested != replicas && tasks.SameSpec(skeplabel.WithReplicas(spec, replicas), old)
}

// hasReplacedAll reports whether no replica of a service has an outdated task.
func hasReplacedAll(view *store.View, s *swarmv1.Service) bool {
	for t := range view.Tasks.ByService(s.GetId()) {
		if tasks.Wanted(t) && !tasks.UpToDate(s, t) {
			return false
		}
	}
	return true
}
