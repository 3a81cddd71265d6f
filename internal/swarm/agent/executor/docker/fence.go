package docker

import (
	"context"
	"fmt"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/processes"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/network/sandbox"
)

// Fence implements lease.Fences.
func (e *Executor) Fence(ctx context.Context, taskID string, until time.Time) error {
	return e.inSandbox(ctx, taskID, func(path string) error { return sandbox.Fence(path, until) })
}

// Unfence implements lease.Fences.
func (e *Executor) Unfence(ctx context.Context, taskID string) error {
	if e.networks.carrier == nil { // such a node gets no leases, and may be unable to enter namespaces
		return nil
	}
	return e.inSandbox(ctx, taskID, sandbox.Unfence)
}

// HasDied implements lease.Engine.
func (e *Executor) HasDied(taskID string) bool { return e.processes.HasDied(taskID) }

// IsPending implements lease.Engine.
func (e *Executor) IsPending(taskID string) bool { return e.processes.IsPending(taskID) }

// IsStuck implements lease.Engine.
func (e *Executor) IsStuck(ctx context.Context, taskID string) bool {
	p, _ := e.processes.Running(taskID)
	_, err := e.engine.api().ContainerInspect(ctx, p.ContainerID, client.ContainerInspectOptions{})
	return err != nil && ctx.Err() != nil
}

// RunsTasks implements lease.Engine.
func (e *Executor) RunsTasks() bool { return e.processes.IsAnyRunning() }

// noteProcess remembers the process of a task's container, if that runs.
func (e *Executor) noteProcess(t *swarmv1.Task, c *container.InspectResponse) {
	if !c.State.Running || c.HostConfig == nil {
		return
	}
	p := processes.Process{TaskID: t.GetId(), ContainerID: c.ID, PID: c.State.Pid, IsJob: t.GetJobIteration() != nil}
	if !c.HostConfig.NetworkMode.IsHost() {
		p.Sandbox = c.NetworkSettings.SandboxKey
	}
	e.processes.Note(p)
}

// inSandbox calls change with the network namespace of a task, if the task runs and has one of its own. The managers end
// a lease when a writer in the host's network appears.
//
// It asks the engine only about a task that is not known to run. The engine names the namespace of each start of a container at
// random, so a known path never leads to another one.
func (e *Executor) inSandbox(ctx context.Context, taskID string, change func(path string) error) error {
	if p, isRunning := e.processes.Running(taskID); isRunning && p.Sandbox != "" && change(p.Sandbox) == nil {
		return nil
	}
	filters := client.Filters{}.Add("label", skeplabel.Task+"="+taskID)
	listed, err := e.engine.api().ContainerList(ctx, client.ContainerListOptions{All: true, Filters: filters})
	if err != nil {
		return engineError(ctx, err)
	}
	for _, item := range listed.Items {
		var failure error
		for range 2 { // the second look shows whether the container has ended meanwhile
			c, err := e.findAs(ctx, &swarmv1.Task{Id: taskID}, item.ID)
			if failure = err; c != nil && c.State.Running && !c.HostConfig.NetworkMode.IsHost() {
				failure = change(c.NetworkSettings.SandboxKey)
			}
			if failure == nil {
				break
			}
		}
		if failure != nil {
			return fmt.Errorf("change the fence of container %s: %w", containerName(item), failure)
		}
	}
	return nil
}
