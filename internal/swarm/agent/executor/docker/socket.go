package docker

import (
	"context"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/dockersocket"
	"github.com/skep/skep/internal/lib/faultlog"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// ServeSockets sets the socket that shows this machine's containers, and the one that shows those of all nodes.
// A path is empty if skep does not serve it. It must be called before Run.
func (e *Executor) ServeSockets(local, cluster string) {
	e.localSocket, e.clusterSocket = local, cluster
}

// socketFor returns the path of skep's socket for a task, or "" if the task gets the engine's own.
func (e *Executor) socketFor(t *swarmv1.Task) (string, error) {
	if skeplabel.WantsReadSocket(t.GetSpec()) {
		return e.readSocketFor(t)
	}
	if !skeplabel.WantsClusterSocket(t.GetSpec()) {
		return e.localSocket, nil
	}
	if e.clusterSocket == "" {
		return "", errdefs.ErrFailedPrecondition.WithMessage(
			"this node could not open the socket for the label skep.socket=cluster; see the log of its skep daemon")
	}
	return e.clusterSocket, nil
}

// renewSockets replaces the socket at path in all running containers that have mounted an earlier one. Even a socket
// of systemd may be new: it creates the file at each start of the socket unit. The package's service may not enter
// the mounts of containers, so there skep doctor names them.
func (e *Executor) renewSockets(ctx context.Context, path string) {
	pause := backoff.Backoff{Min: firstPause, Max: unreachablePause}
	running, err := e.engine.api().ContainerList(ctx, client.ContainerListOptions{})
	for err != nil && pause.Wait(ctx) == nil {
		running, err = e.engine.api().ContainerList(ctx, client.ContainerListOptions{})
	}
	for _, c := range running.Items {
		if !slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Source == path }) {
			continue
		}
		if err := e.renewSocket(ctx, c.ID, path); err != nil && ctx.Err() == nil {
			e.log.Warn("a container has a dead Docker socket, and skep cannot replace it",
				"container", strings.TrimPrefix(strings.Join(c.Names, " "), "/"), "err", err,
				faultlog.Lasting(c.ID, "Replace its task with docker service update --force."))
		}
	}
}

func (e *Executor) renewSocket(ctx context.Context, id, path string) error {
	found, err := e.engine.api().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return err
	}
	state := found.Container.State
	if state == nil || state.Pid == 0 {
		return nil // the container has ended, and mounts the new socket when it starts
	}
	// remountSocket moves its thread to another mount namespace for good, so the thread must end
	// with the goroutine.
	done := make(chan error, 1)
	go func() { done <- remountSocket(state.Pid, path) }()
	return <-done
}

// serveSwarm replaces mounts of the engine's socket by skep's socket, whose API includes the
// swarm.
func serveSwarm(all []mount.Mount, socket string, labels map[string]string) {
	for i, m := range all {
		switch {
		case m.Type != mount.TypeBind || !skeplabel.IsDockerSocket(m.Source):
		case socket == "" || skeplabel.WantsEngineSocket(labels):
			all[i].Source = dockersocket.EnginePath(m.Source)
		default:
			all[i].Source = socket
		}
	}
}
