package docker

import (
	"context"
	"errors"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/skeplabel"
)

// The container of a task that has ended stays for its logs. docker start, or the second half of docker restart,
// would let it run beside the task's replacement, on the same volumes. This file prevents that.

// killIfEnded kills a container that has started although its task has ended. It gets no grace period, in which its
// replacement would start.
func (e *Executor) killIfEnded(ctx context.Context, containerID string) {
	if _, hasEnded := e.ended.Load(containerID); !hasEnded {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, checkInterval/4)
	defer cancel()
	_, err := e.engine.api().ContainerKill(ctx, containerID, client.ContainerKillOptions{})
	switch {
	case err == nil:
		e.log.Warn("killed a container that was started again after its task had ended", "container", containerID)
	case !errdefs.IsConflict(err) && !errdefs.IsNotFound(err): // else it does not run
		e.log.Warn("a container may run although its task has ended; retrying", "container", containerID, "err", err)
	}
}

// adoptEnded records the containers of tasks that ended before this process began, and stops those that run.
func (e *Executor) adoptEnded(ctx context.Context, own []container.Summary, tasks map[string]*swarmv1.Task) (errs error) {
	for _, c := range own {
		t := tasks[c.Labels[skeplabel.Task]]
		if t.GetStatus().GetState() <= swarmv1.TaskState_RUNNING {
			continue
		}
		if c.State == container.StateRunning {
			errs = errors.Join(errs, e.stop(ctx, t, c.ID))
		}
		e.ended.Store(c.ID, true)
	}
	return errs
}
