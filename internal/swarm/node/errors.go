package node

import (
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/swarm/manager"
)

// dockerError is an error with the exact text that engines in swarm mode return, because users and
// scripts know it.
type dockerError struct {
	kind error // from errdefs
	text string
}

func (s *dockerError) Error() string { return s.text }
func (s *dockerError) Unwrap() error { return s.kind }

// Errors of operations that the node's state does not allow.
var (
	errStopped        = &dockerError{errdefs.ErrUnavailable, "skep is stopping"}
	ErrNoSwarm        = &dockerError{errdefs.ErrUnavailable, `This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.`}
	ErrWorker         = &dockerError{errdefs.ErrUnavailable, "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager."}
	ErrNotReady       = &dockerError{errdefs.ErrUnavailable, "This node is not a swarm manager. Manager is being prepared or has trouble connecting to the cluster."}
	ErrNotInSwarm     = &dockerError{errdefs.ErrUnavailable, "This node is not part of a swarm"}
	ErrInSwarm        = &dockerError{errdefs.ErrUnavailable, `This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.`}
	ErrJoinTimeout    = &dockerError{errdefs.ErrUnavailable, `Timeout was reached before node joined. The attempt to join the swarm will continue in the background. Use the "docker info" command to see the current swarm status of your node.`}
	ErrLocked         = &dockerError{errdefs.ErrUnavailable, `Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to unlock it.`}
	ErrLeaveLocked    = &dockerError{errdefs.ErrUnavailable, "Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message."}
	ErrExpired        = &dockerError{errdefs.ErrUnavailable, "Swarm certificates have expired. To replace them, leave the swarm and join again."}
	ErrNotLocked      = &dockerError{errdefs.ErrConflict, "swarm is not locked"}
	ErrWrongUnlockKey = &dockerError{errdefs.ErrUnauthenticated, "swarm could not be unlocked: invalid key provided"}
)

// ErrManagedByDocker means that the node cannot join as a manager. It is permanent.
var ErrManagedByDocker = manager.ErrManagedByDocker

// errLeave is returned for a leave that would harm the swarm.
func errLeave(text string) error { return &dockerError{errdefs.ErrUnavailable, text} }

const leavingManager = "You are attempting to leave the swarm on a node that is participating as a manager. "

const onlyForce = "The only way to restore a swarm that has lost consensus is to reinitialize it with `--force-new-cluster`. Use `--force` to suppress this message."

func errLeaveLast() error {
	return errLeave(leavingManager + "Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message. ")
}

func errLeaveQuorum(reachable, managers int) error {
	return errLeave(leavingManager + fmt.Sprintf("Removing this node leaves %d managers out of %d. Without a Raft quorum your swarm will be inaccessible. ", reachable-1, managers) + onlyForce)
}

func invalid(format string, args ...any) error {
	return &dockerError{errdefs.ErrInvalidArgument, fmt.Sprintf(format, args...)}
}
