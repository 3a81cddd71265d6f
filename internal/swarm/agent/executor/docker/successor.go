package docker

import (
	"context"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/containerspec"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/preflight"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// checkSuccessor returns why the created container of a task cannot start, if the task replaces a running one.
// That one stops as soon as Prepare has succeeded. Other tasks lose nothing by failing in Start.
func (e *Executor) checkSuccessor(ctx context.Context, t *swarmv1.Task) error {
	if extension.Predecessor(t) == "" {
		return nil
	}
	c, err := e.findAndKeep(ctx, t)
	if err != nil || c == nil || c.HostConfig == nil || c.State.Status != container.StateCreated {
		return err
	}
	var old *container.InspectResponse
	if preflight.NeedsPredecessor(c) {
		if old, err = e.findRunning(ctx, extension.Predecessor(t)); err != nil {
			return err
		}
	}
	return preflight.Check{
		Engine: e.engine.api(), Container: c, Predecessor: old, Cache: &e.checked, Logger: e.log,
		ProbeLabels: probeLabels(t),
	}.Run(ctx)
}

// probeLabels returns labels with an ID that no task has, so Clean removes the probes that a crash has left.
func probeLabels(t *swarmv1.Task) map[string]string {
	return map[string]string{skeplabel.Task: t.GetId() + "-check", containerspec.LabelNodeID: t.GetNodeId()}
}

// findRunning returns the running container of the task with an ID, or nil if this engine has none.
func (e *Executor) findRunning(ctx context.Context, taskID string) (*container.InspectResponse, error) {
	filters := client.Filters{}.Add("label", containerspec.LabelTaskID+"="+taskID)
	running, err := e.engine.api().ContainerList(ctx, client.ContainerListOptions{Filters: filters})
	if err != nil || len(running.Items) == 0 {
		return nil, engineError(ctx, err)
	}
	own := max(slices.IndexFunc(running.Items, hasTaskName), 0) // a user may have renamed it
	found, err := e.engine.api().ContainerInspect(ctx, running.Items[own].ID, client.ContainerInspectOptions{})
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	return &found.Container, engineError(ctx, err)
}
