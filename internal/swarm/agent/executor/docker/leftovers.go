package docker

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/containerspec"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// maxLeftoverStops is the number of containers that are stopped at a time. Most of that time is their grace period.
const maxLeftoverStops = 64

// leftovers is the state of the removal of tasks that this machine ran under another node ID. No manager controls
// them any more, and their swarm may have replaced them.
type leftovers struct {
	// sem guards the fields below. New tasks wait for it, so none is created while the old ones are removed.
	sem    chan struct{}
	nodeID *string // the identity of the last attempt; nil before the first
	err    error   // its result
}

// awaitLeftovers blocks until the tasks of former node IDs are removed, or that has failed for another reason than
// an unavailable engine.
func (e *Executor) awaitLeftovers(ctx context.Context) error {
	if !e.recovers(ctx) {
		return ctx.Err()
	}
	if err := e.recovery.clearOnce(ctx, false); errdefs.IsUnavailable(err) {
		return err
	}
	return ctx.Err()
}

func (r *recovery) clearLeftovers(ctx context.Context) ([]finding.Finding, error) {
	err := r.clearOnce(ctx, true)
	if err == nil {
		return nil, nil
	}
	return []finding.Finding{{
		Check: finding.Container,
		Cause: fmt.Sprintf("Tasks from before this node lost its state cannot be removed: %v.", err),
		Remedy: "skep keeps trying. Restart the engine, or remove those containers: " +
			"docker ps -a --filter label=" + skeplabel.Task + " shows them.",
	}}, err
}

// clearOnce removes the leftovers once for each identity of this node. With retry, it repeats a failed attempt.
func (r *recovery) clearOnce(ctx context.Context, retry bool) error {
	l := &r.leftovers
	select {
	case l.sem <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-l.sem }()
	nodeID, known := r.Node.Identity(ctx)
	if !known {
		return nil
	}
	if l.nodeID != nil && *l.nodeID == nodeID && (l.err == nil || !retry) {
		return nil
	}
	err := r.clear(ctx, nodeID)
	if !errdefs.IsUnavailable(err) && !errors.Is(ctx.Err(), context.Canceled) {
		l.nodeID, l.err = &nodeID, err
	}
	return err
}

// clear removes the containers and files of all tasks that are not of this node, and adopts their networks. Those
// are removed when no container uses them.
func (r *recovery) clear(ctx context.Context, nodeID string) error {
	e := r.exec
	overlays, err := r.overlays(ctx)
	if err != nil {
		return err
	}
	for _, n := range overlays {
		if err := r.Plugin.Adopt(n.Network); err != nil {
			e.log.Error("cannot adopt a network of the engine; its containers cannot start",
				"network", n.Name, "err", err)
		}
	}
	existing, err := e.taskContainers(ctx)
	if err != nil {
		return err
	}
	var removals panics.Group
	removals.SetLimit(maxLeftoverStops)
	found := false
	for _, c := range existing {
		if c.Labels[containerspec.LabelNodeID] != nodeID {
			found = true
			removals.Go(func() error { return r.removeLeftover(ctx, c) })
		}
	}
	err = errors.Join(removals.Wait(), e.files.Clean(func(of, _ string) bool { return of != nodeID }))
	if err != nil || !found {
		return err
	}
	return e.networks.removeUnused(ctx)
}

// removeLeftover stops a container within its grace period, and removes it. Its anonymous volumes stay, too.
func (r *recovery) removeLeftover(ctx context.Context, c container.Summary) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	api := r.exec.engine.api()
	_, err := api.ContainerStop(ctx, c.ID, client.ContainerStopOptions{})
	if err == nil {
		_, err = api.ContainerRemove(ctx, c.ID, client.ContainerRemoveOptions{})
	}
	if err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("container %s: %w", containerName(c), engineError(ctx, err))
	}
	r.exec.log.Warn("removed a task that this machine ran under another node ID; its volumes are kept",
		"container", containerName(c), "node", c.Labels[containerspec.LabelNodeID])
	return nil
}

// stopReplaced retires the containers of docker run that the swarm moves away from a former ID of this node. The
// leader cannot do that, because it expects them on that node.
func (r *recovery) stopReplaced(ctx context.Context) ([]finding.Finding, error) {
	nodeID, _ := r.Node.Identity(ctx)
	if nodeID == "" || nodeID == r.checked {
		return nil, nil
	}
	movable := client.ContainerListOptions{All: true, Filters: client.Filters{}.Add("label", state.LabelReschedule)}
	existing, err := r.exec.engine.api().ContainerList(ctx, movable)
	if err != nil {
		return nil, engineError(ctx, err)
	}
	for _, c := range existing.Items {
		name := containerName(c)
		if strings.HasSuffix(name, state.SupersededName("", c.ID)) {
			continue
		}
		answer, err := r.check(ctx, c.ID, c.Labels)
		if err != nil {
			return nil, err
		}
		if !answer.GetReplaced() || answer.GetRecorded() {
			continue
		}
		if err := r.supersede(ctx, c.ID, name); err != nil {
			return []finding.Finding{{
				Check:  finding.Container,
				Cause:  fmt.Sprintf("The container %s was replaced, but cannot be stopped: %v.", name, err),
				Remedy: "skep keeps trying. Remove it on this node's engine.",
			}}, err
		}
	}
	r.checked = nodeID
	return nil, nil
}

// check asks the leader whether a container was replaced, if it is one that moves when its node fails.
func (r *recovery) check(ctx context.Context, id string, labels map[string]string) (*skepv1.CheckResponse, error) {
	if !state.IsRescheduled(labels) {
		return &skepv1.CheckResponse{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, managerTimeout)
	defer cancel()
	answer, err := r.Node.CheckContainer(ctx, &skepv1.CheckRequest{
		ContainerId: id, SwarmId: labels[state.LabelSwarmID], Generation: int64(state.Generation(labels)),
	})
	return answer, managerError(err)
}

// supersede stops a container for good, and frees its name as the leader would.
func (r *recovery) supersede(ctx context.Context, id, name string) error {
	api := r.exec.engine.api()
	never := &container.RestartPolicy{Name: container.RestartPolicyDisabled}
	_, err := api.ContainerUpdate(ctx, id, client.ContainerUpdateOptions{RestartPolicy: never})
	if err == nil {
		_, err = api.ContainerStop(ctx, id, client.ContainerStopOptions{})
	}
	if err == nil {
		_, err = api.ContainerRename(ctx, id, client.ContainerRenameOptions{NewName: state.SupersededName(name, id)})
	}
	if err != nil && !errdefs.IsNotFound(err) {
		return engineError(ctx, err)
	}
	r.exec.log.Warn("stopped a container that the swarm moves away from a former ID of this node", "container", name)
	return nil
}
