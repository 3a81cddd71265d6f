package model

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"
)

// Health groups the states of tasks, nodes and containers.
type Health uint8

// The values of Health.
const (
	Healthy  Health = iota // running or ready
	Waiting                // not running yet, or paused
	Failed                 // failed or unreachable
	Inactive               // completed or stopped; for containers, exited with any code
)

// Health returns the group of the task's state.
func (t *Task) Health() Health {
	if t.Stopped {
		return Inactive
	}
	switch swarm.TaskState(t.State) {
	case swarm.TaskStateRunning:
		return Healthy
	case swarm.TaskStateFailed, swarm.TaskStateRejected, swarm.TaskStateOrphaned:
		return Failed
	case swarm.TaskStateComplete, swarm.TaskStateShutdown, swarm.TaskStateRemove:
		return Inactive
	}
	return Waiting
}

// Running reports whether the task's state is running.
func (t *Task) Running() bool { return t.Health() == Healthy }

// Lost reports whether the task was running when its node went down. That remains its state in the API.
func (t *Task) Lost() bool { return t.Running() && t.Node != nil && t.Node.Health() == Failed }

// HasNotice reports whether the task's error is only a notice.
func (t *Task) HasNotice() bool { return t.HasImageNotice() || t.HasDataNotice() }

// HasImageNotice reports whether the task has another image than expected.
func (t *Task) HasImageNotice() bool { return t.Cause.GetImageNotice() }

// HasDataNotice reports whether the task has left data behind, or writes data that ends with it.
func (t *Task) HasDataNotice() bool { return t.Cause.GetDataNotice() }

// Failed reports whether the task's state is failed, rejected or orphaned, unless it is Stopped.
func (t *Task) Failed() bool { return t.Health() == Failed }

// Ended reports whether the task is in a terminal state.
func (t *Task) Ended() bool { return t.Failed() || t.Health() == Inactive }

// Wanted reports whether the task's desired state is ready, running or, in a job, complete.
func (t *Task) Wanted() bool {
	switch swarm.TaskState(t.Desired) {
	case swarm.TaskStateReady, swarm.TaskStateRunning, swarm.TaskStateComplete:
		return true
	}
	return false
}

// Active reports whether the task is wanted and has not ended.
func (t *Task) Active() bool { return t.Wanted() && !t.Ended() }

// Health returns the group of the node's state.
func (n *Node) Health() Health {
	switch n.State {
	case "ready":
		return Healthy
	case "unknown", "pending":
		return Waiting
	case "down", "disconnected", "unhealthy":
		return Failed
	}
	return Inactive
}

// HasDownNode reports whether a node is down.
func (v *View) HasDownNode() bool {
	return slices.ContainsFunc(v.Nodes, func(n *Node) bool { return n.Health() == Failed })
}

// Schedulable reports whether the node accepts new tasks.
func (n *Node) Schedulable() bool { return n.Health() == Healthy && n.Availability == "active" }

// Health returns the group of the container's state. It ignores the container's health check.
func (c *Container) Health() Health {
	switch c.State {
	case "running":
		return Healthy
	case "created", "restarting", "paused":
		return Waiting
	case "dead":
		return Failed
	}
	return Inactive
}

// Paused reports whether the update or its rollback is paused.
func (u *Update) Paused() bool {
	return u.State == string(swarm.UpdateStatePaused) || u.State == string(swarm.UpdateStateRollbackPaused)
}
