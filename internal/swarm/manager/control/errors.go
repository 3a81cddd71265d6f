package control

import (
	"context"
	"errors"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skep/skep/internal/swarm/manager/store"
)

// noLeader is the message of docker, which scripts look for.
const noLeader = "The swarm does not have a leader. It's possible that too few managers are online. " +
	"Make sure more than half of the managers are online."

var errOutOfSequence = status.Error(codes.Aborted, store.ErrSequenceConflict.Error())

// toStatus converts an error into a gRPC status. Errors that mean that the other managers did not
// respond get a message that says so. Statuses are returned unchanged.
func (s *Server) toStatus(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	switch {
	case errors.Is(err, store.ErrNotLeader):
		return s.noMajorityError(err)
	case errors.Is(err, store.ErrLeadershipLost), errors.Is(err, context.DeadlineExceeded):
		// Only this code tells clients that the change may have been made.
		return status.Error(codes.DeadlineExceeded, s.whyNoLeader(err)+
			" The change may have been made or not: look before you repeat it.")
	}
	return status.Error(code(err), err.Error())
}

func code(err error) codes.Code {
	switch {
	case errors.Is(err, context.Canceled):
		return codes.Canceled
	case errdefs.IsInvalidArgument(err):
		return codes.InvalidArgument
	case errdefs.IsNotFound(err):
		return codes.NotFound
	case errdefs.IsAlreadyExists(err):
		return codes.AlreadyExists
	case errdefs.IsConflict(err):
		return codes.Aborted
	case errdefs.IsFailedPrecondition(err):
		return codes.FailedPrecondition
	case errdefs.IsNotImplemented(err):
		return codes.Unimplemented
	case errdefs.IsUnavailable(err):
		return codes.Unavailable
	}
	return codes.Internal
}

// noMajorityError returns the error for a request that failed because other managers did not
// respond.
func (s *Server) noMajorityError(err error) error {
	if errors.Is(err, context.Canceled) {
		return status.Error(codes.Canceled, err.Error())
	}
	return status.Error(codes.Unavailable, s.whyNoLeader(err))
}

func (s *Server) whyNoLeader(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return noLeader // the leader does not reach a majority either
	}
	for _, m := range s.raft.Managers() {
		if m.GetLeader() {
			return "The swarm has just changed its leader: try again."
		}
	}
	return noLeader
}

func invalid(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}

func unmet(format string, args ...any) error {
	return status.Errorf(codes.FailedPrecondition, format, args...)
}
