package progress

import (
	"fmt"

	"github.com/moby/moby/api/types/swarm"
)

// statusOfStop returns the status of a service that a user has stopped.
func statusOfStop(s Snapshot) Status {
	stopping := 0
	unreached := 0
	for _, task := range s.Tasks {
		switch {
		case !IsLive(task) && !isStopping(task):
		case s.Down[task.NodeID]:
			unreached++
		default:
			stopping++
		}
	}
	switch {
	case stopping > 0:
		return Status{State: Waiting, Text: fmt.Sprintf("%d stopping", stopping)}
	case unreached > 0:
		return Status{State: Done, Text: fmt.Sprintf("stopped, warning: %d on nodes that are down end when those return", unreached)}
	}
	return Status{State: Done, Text: "stopped"}
}

// withoutUpdate returns a snapshot in which no update has taken place, and the tasks of all versions count.
func (s Snapshot) withoutUpdate() Snapshot {
	s.Service.UpdateStatus = nil
	s.UpToDate = map[string]bool{}
	for _, task := range s.Tasks {
		s.UpToDate[task.ID] = true
	}
	return s
}

// Serving counts the tasks of a service that run now, by whether they have its present spec.
func (s Snapshot) Serving() (current, outdated int) {
	for _, task := range s.Tasks {
		switch {
		case !IsLive(task), task.Status.State != swarm.TaskStateRunning, s.Down[task.NodeID]:
		case s.UpToDate[task.ID]:
			current++
		default:
			outdated++
		}
	}
	return current, outdated
}

// IsRolledBack reports whether the service's last update is a rollback.
func (s Snapshot) IsRolledBack() bool {
	state := updateState(s.Service)
	return isRollback(state) || state == swarm.UpdateStateRollbackPaused
}
