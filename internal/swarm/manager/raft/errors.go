package raft

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/containerd/errdefs"
	"go.etcd.io/raft/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var (
	// ErrRemoved is returned by Run when this manager was removed from the managers of the swarm.
	ErrRemoved = errors.New("this manager was removed from the managers of the swarm")
	// ErrDisk is returned by Run when the log cannot be written. The state on disk is unknown then:
	// open the log again.
	ErrDisk = errors.New("cannot write the raft log to this manager's disk")
	// ErrInconsistent is returned by Run when this member's state contradicts the other members'
	// state. Continuing could corrupt the swarm's state.
	ErrInconsistent = errors.New("this manager's copy of the swarm's state does not fit the others': " +
		"its disk may have been restored from an older copy")
	// ErrManagedByDocker is returned to a manager that tries to join managers of Docker's swarm
	// mode.
	ErrManagedByDocker error = &kindError{"Docker Engines manage this swarm, and skep cannot be one of its managers: join with the token of " +
		"`docker swarm join-token worker`; a node that was promoted must leave first (docker swarm leave --force)", errdefs.ErrFailedPrecondition}
	// ErrNoLeader has Docker's text, which users and tools know.
	ErrNoLeader error = &kindError{"The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.", errdefs.ErrUnavailable}
	// ErrNotLeader is returned by operations that only the leader can perform.
	ErrNotLeader error = &kindError{"this manager is not the leader of the swarm: ask the leader", errdefs.ErrFailedPrecondition}
	// ErrWouldLoseQuorum is returned for a removal after which too few managers would be reachable.
	ErrWouldLoseQuorum error = &kindError{"can't remove member from the raft: this would result in a loss of quorum", errdefs.ErrFailedPrecondition}
	// ErrLastMember is returned when the only manager is to be removed.
	ErrLastMember error = &kindError{"attempting to demote the last manager of the swarm", errdefs.ErrFailedPrecondition}
	// ErrNoMember is returned for unknown raft IDs.
	ErrNoMember error = &kindError{"there is no such member among the managers of the swarm", errdefs.ErrNotFound}
	// ErrNoSuccessor is returned when leadership cannot be transferred because no other member is
	// active.
	ErrNoSuccessor error = &kindError{"no other manager is reachable that could take over the leadership", errdefs.ErrFailedPrecondition}
	// ErrStopped is returned while the node is not running.
	ErrStopped error = &kindError{"the raft node of this manager is not running", errdefs.ErrUnavailable}
	// ErrUnsettled is returned when the leader changed during a change of the members.
	ErrUnsettled error = &kindError{"the leader of the swarm changed before the change of its managers was confirmed: try again", errdefs.ErrUnavailable}
)

// kindError is an error with a text of its own and the kind of kind.
type kindError struct {
	text string
	kind error
}

func (f *kindError) Error() string { return f.text }
func (f *kindError) Unwrap() error { return f.kind }

// statusOf converts an error to the gRPC status that other managers expect.
func statusOf(err error) error {
	if err == nil {
		return nil
	}
	code := codes.Internal
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		code = codes.DeadlineExceeded
	case errors.Is(err, context.Canceled):
		code = codes.Canceled
	case errdefs.IsInvalidArgument(err):
		code = codes.InvalidArgument
	case errdefs.IsNotFound(err):
		code = codes.NotFound
	case errdefs.IsPermissionDenied(err):
		code = codes.PermissionDenied
	case errdefs.IsFailedPrecondition(err):
		code = codes.FailedPrecondition
	case errdefs.IsUnavailable(err):
		code = codes.Unavailable
	}
	return status.Error(code, err.Error())
}

// raftLogger adapts slog to the raft library. The library's regular events are only useful for
// debugging; its panics become a contradiction, which recoverContradiction catches.
type raftLogger struct{ to *slog.Logger }

var _ raft.Logger = raftLogger{}

func (l raftLogger) Debug(v ...any)              {}
func (l raftLogger) Debugf(string, ...any)       {}
func (l raftLogger) Info(v ...any)               { l.to.Debug(fmt.Sprint(v...)) }
func (l raftLogger) Infof(f string, v ...any)    { l.to.Debug(fmt.Sprintf(f, v...)) }
func (l raftLogger) Warning(v ...any)            { l.to.Info(fmt.Sprint(v...)) }
func (l raftLogger) Warningf(f string, v ...any) { l.to.Info(fmt.Sprintf(f, v...)) }
func (l raftLogger) Error(v ...any)              { l.to.Warn(fmt.Sprint(v...)) }
func (l raftLogger) Errorf(f string, v ...any)   { l.to.Warn(fmt.Sprintf(f, v...)) }
func (l raftLogger) Fatal(v ...any)              { panic(contradiction(fmt.Sprint(v...))) }
func (l raftLogger) Fatalf(f string, v ...any)   { panic(contradiction(fmt.Sprintf(f, v...))) }
func (l raftLogger) Panic(v ...any)              { panic(contradiction(fmt.Sprint(v...))) }
func (l raftLogger) Panicf(f string, v ...any)   { panic(contradiction(fmt.Sprintf(f, v...))) }

// contradiction is the panic value for states that the raft library reports as impossible.
type contradiction string

// recoverContradiction runs f, and converts a contradiction to ErrInconsistent.
func recoverContradiction(f func()) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case contradiction:
			err = fmt.Errorf("%w (%s)", ErrInconsistent, string(r))
		default:
			panic(r)
		}
	}()
	f()
	return nil
}
