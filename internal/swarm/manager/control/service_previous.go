package control

import (
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

// deployment is how long docker stack deploy may take from its first config to its last service. It
// changes them one by one, and a rollback is to undo all of it.
const deployment = 30 * time.Second

// setPrevious makes the old spec of a service the one to which it can be rolled back. The spec before that
// remains if the service is still being updated to new content of a config, or if the old spec has failed
// or could not start.
func setPrevious(view *store.View, service, old *swarmv1.Service) {
	if since, ok := extension.ContentUpdate(old); ok && time.Since(since) < deployment {
		return
	}
	if hasFailedEverywhere(view, old) || startorder.HoldsBack(view, old, time.Now()) {
		return
	}
	service.PreviousSpec, service.PreviousSpecVersion = old.GetSpec(), old.GetSpecVersion()
}

// hasFailedEverywhere reports whether an update has paused or waits for a task to get ready, outdated tasks are
// left, and no task of the new version works. One that runs between crashes does not.
func hasFailedEverywhere(view *store.View, s *swarmv1.Service) bool {
	state := s.GetUpdateStatus().GetState()
	isStuck := state == swarmv1.UpdateStatus_PAUSED
	if (!isStuck && state != swarmv1.UpdateStatus_UPDATING) || s.GetPreviousSpec() == nil {
		return false
	}
	// A comparison of specs is slow, and gives the same result for thousands of tasks.
	type kind struct {
		spec     *swarmv1.TaskSpec
		version  uint64
		prepared bool
	}
	outdated := map[kind]bool{}
	for t := range view.Tasks.ByService(s.GetId()) {
		k := kind{t.GetSpec(), t.GetSpecVersion().GetIndex(), tasks.Prepared(t)}
		switch {
		case !tasks.Wanted(t), outdated[k]:
		case !tasks.UpToDate(s, t):
			outdated[k] = true
		case tasks.OwesAnswer(t), extension.NotesOf(t).AnswerWithin > 0 && !tasks.Running(t):
			isStuck = true
		case tasks.Running(t) && !isBetweenCrashes(t):
			return false
		}
	}
	return isStuck && len(outdated) > 0
}

// isBetweenCrashes reports whether a running task has started a moment ago, after another one had ended early.
func isBetweenCrashes(t *swarmv1.Task) bool {
	return extension.NotesOf(t).EarlyEnds > 0 && time.Since(t.GetStatus().GetTimestamp().AsTime()) < time.Minute
}

// shrinksPaused reports whether a spec only removes some replicas of a service whose update has paused. That must not
// resume the update: the failed replicas go first, and without them the update would replace one that works.
func shrinksPaused(s *swarmv1.Service, spec *swarmv1.ServiceSpec) bool {
	state := s.GetUpdateStatus().GetState()
	isPaused := state == swarmv1.UpdateStatus_PAUSED || state == swarmv1.UpdateStatus_ROLLBACK_PAUSED
	replicas := spec.GetReplicated().GetReplicas()
	if !isPaused || replicas == 0 || replicas >= s.GetSpec().GetReplicated().GetReplicas() {
		return false
	}
	unscaled := swarmv1.Shallow(spec)
	unscaled.Mode = s.GetSpec().GetMode()
	return tasks.SameSpec(unscaled, s.GetSpec())
}
