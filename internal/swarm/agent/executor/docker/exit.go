package docker

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// exitResult returns how a container has ended, or an error of the kind unavailable if that is not known yet. stopped
// means that it was stopped because it was unhealthy.
func (e *Executor) exitResult(ctx context.Context, s *container.State, stopped bool) error {
	cause := s.Error
	switch {
	case stopped:
		cause = unhealthy
	case s.ExitCode != 0 && s.OOMKilled:
		cause = "out of memory"
	case s.ExitCode == 0 || cause == "":
		var err error
		if cause, err = e.engineCause(ctx, s); err != nil {
			return err
		}
	}
	switch {
	case s.ExitCode != 0:
		return &executor.ExitError{Code: s.ExitCode, Cause: cause}
	case cause != "":
		return errors.New(cause)
	}
	return nil
}

// engineCause returns a message if a container has ended before the engine's last start, or else "". An engine that
// shuts down stops its containers, and many programs then exit with 0 without having finished their work.
func (e *Executor) engineCause(ctx context.Context, s *container.State) (string, error) {
	finished, _ := time.Parse(time.RFC3339Nano, s.FinishedAt) // zero if it is not known
	started, err := e.engine.startTime(ctx)
	switch {
	case errdefs.IsUnavailable(err) || ctx.Err() != nil:
		return "", cmp.Or(err, ctx.Err())
	case !finished.IsZero() && finished.Before(started):
		return extension.MessageEngineStopped, nil
	}
	return "", nil
}
