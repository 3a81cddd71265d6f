package docker

import (
	"context"
	"errors"
	"slices"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lib/backoff"
)

// ServeSocket sets the socket that tasks get when they mount the engine's socket. If recreated is set,
// running containers still mount a dead socket, and Run replaces it. ServeSocket must be called before Run.
func (e *Executor) ServeSocket(path string, recreated bool) {
	e.socket, e.staleSockets = path, recreated
}

// renewSockets replaces the socket in all running containers that have mounted an earlier one.
func (e *Executor) renewSockets(ctx context.Context) {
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
		if !e.mountsSocket(c) {
			continue
		}
		if err := e.renewSocket(ctx, c.ID); err != nil && ctx.Err() == nil {
			e.log.Warn("cannot replace skep's socket in a container; the container must be restarted to use it", "container", c.ID, "err", err)
		}
	}
}

func (e *Executor) mountsSocket(c container.Summary) bool {
	return slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Source == e.socket })
}

func (e *Executor) renewSocket(ctx context.Context, id string) error {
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
	go func() { done <- remountSocket(state.Pid, e.socket) }()
	if err := <-done; err != nil && !errors.Is(err, errEnded) {
		return err
	}
	return nil
}

// errEnded is returned if a container ended in the meantime.
var errEnded = errors.New("the container has ended")
