package docker

import (
	"context"
	"errors"
	"slices"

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

// Socket is a socket of skep that tasks get when they mount the engine's socket.
type Socket struct {
	Path string // "" if skep does not serve it
	// Recreated is set if running containers still mount a dead socket at Path. Run replaces it.
	Recreated bool
}

// ServeSockets sets the socket that shows this machine's containers, and the one that shows those of all nodes.
// It must be called before Run.
func (e *Executor) ServeSockets(local, cluster Socket) {
	e.localSocket, e.clusterSocket = local, cluster
}

// socketFor returns the path of skep's socket for a task, or "" if the task gets the engine's own.
func (e *Executor) socketFor(t *swarmv1.Task) (string, error) {
	if skeplabel.WantsReadSocket(t.GetSpec()) {
		return e.readSocketFor(t)
	}
	if !skeplabel.WantsClusterSocket(t.GetSpec()) {
		return e.localSocket.Path, nil
	}
	if e.clusterSocket.Path == "" {
		return "", errdefs.ErrFailedPrecondition.WithMessage(
			"this node could not open the socket for the label skep.socket=cluster; see the log of its skep daemon")
	}
	return e.clusterSocket.Path, nil
}

// renewSockets replaces the socket at path in all running containers that have mounted an earlier one.
func (e *Executor) renewSockets(ctx context.Context, path string) {
	var running client.ContainerListResult
	pause := backoff.Backoff{Min: firstPause, Max: unreachablePause}
	for {
		var err error
		running, err = e.engine.api().ContainerList(ctx, client.ContainerListOptions{})
		if err == nil {
			break
		}
		if pause.Wait(ctx) != nil {
			return
		}
	}
	for _, c := range running.Items {
		if !mountsPath(c, path) {
			continue
		}
		if err := e.renewSocket(ctx, c.ID, path); err != nil && ctx.Err() == nil {
			e.log.Warn("cannot replace skep's socket in a container; the container must be restarted to use it", "container", c.ID, "err", err,
				faultlog.Lasting(c.ID, "Replace its task with docker service update --force."))
		}
	}
}

func mountsPath(c container.Summary, path string) bool {
	return slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Source == path })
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
	if err := <-done; err != nil && !errors.Is(err, errEnded) {
		return err
	}
	return nil
}

// errEnded is returned if a container ended in the meantime.
var errEnded = errors.New("the container has ended")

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
