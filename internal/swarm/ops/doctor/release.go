package doctor

import (
	"fmt"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func (s service) stack() string {
	return s.stored.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelStack]
}

// deploys returns the history of the service's stack.
func (s service) deploys() history.Records {
	return history.OfStack(s.view.Resources.ByKind(history.Kind), s.stack())
}

func (s service) runsOnce() bool {
	return tasks.IsJob(s.stored) && skeplabel.ScheduleOf(s.stored.GetSpec()) == nil
}

// isUndoneJob reports whether the service is a job that has failed in a release that was rolled back. Rollbacks leave
// such a job as it is.
func (s service) isUndoneJob() bool {
	if !s.runsOnce() || !tasks.JobFailed(s.stored, slices.Values(s.history)) {
		return false
	}
	return s.deploys().HasUndone(s.stored.GetJobStatus().GetLastExecution().AsTime())
}

// wayBack returns a sentence about undoing the last change of a service whose tasks fail, or "" if that would not
// help. The sentence begins with a space. It takes back the whole release, or else the one update that a user has made.
func (s service) wayBack() string {
	isPaused := swarmv1.UpdatePaused(s.stored)
	deploys := s.deploys()
	if origin := deploys.Origin(s.stored); origin != nil {
		command := deploys.History().RollbackCommand(s.stack())
		isSuspect := isPaused || s.runsOnce() || s.now.Sub(origin.Began()) < history.Aftermath
		if command == "" || !isSuspect {
			return ""
		}
		return fmt.Sprintf(" To undo deploy %d, run %s.", origin.Number, command)
	}
	switch {
	case s.stored.GetUpdateStatus().GetState() != swarmv1.UpdateStatus_PAUSED: // after a rollback, the previous spec is the bad one
		return ""
	case s.stored.GetDeployment().GetId() != "":
		return " To go back, run docker stack deploy with the earlier file."
	}
	return " To undo the update, run docker service rollback SERVICE."
}
