package docker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/containerspec"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// removeTimeout limits the removal of one container, so that it does not block the others. Some
// containers cannot be removed before the machine restarts.
const removeTimeout = time.Minute

// Clean removes the containers, files and networks that skep has created on this node for other
// tasks. Those with another node's ID are left to clearLeftovers, because they may belong to
// another skep that uses this engine.
func (e *Executor) Clean(ctx context.Context, tasks []*swarmv1.Task) error {
	node := e.node.Load()
	if node == nil {
		return nil // this node was never in a swarm
	}
	keep, byID := map[string]bool{}, map[string]*swarmv1.Task{}
	for _, t := range tasks {
		keep[t.GetId()], byID[t.GetId()] = true, t
	}
	existing, err := e.taskContainers(ctx)
	if err != nil {
		return err
	}
	isForeign := func(c container.Summary) bool { return c.Labels[containerspec.LabelNodeID] != *node }
	own := slices.DeleteFunc(slices.Clone(existing), isForeign)
	if foreign := len(existing) - len(own); foreign > 0 && !e.recovers(ctx) {
		e.log.Error("ignoring containers of another node's tasks on this engine: if no other skep uses this engine, remove them by hand",
			"containers", foreign, "this node", *node, "label", containerspec.LabelNodeID)
	}
	e.processes.Prune(keep)
	unwanted := func(nodeID, taskID string) bool { return nodeID == *node && !keep[taskID] }
	return errors.Join(
		e.adoptEnded(ctx, own, byID), e.removeAll(ctx, own, keep), e.files.Clean(unwanted), e.networks.removeUnused(ctx),
	)
}

// taskContainers returns the containers of tasks. It leaves out users' containers that have a task's labels only
// because their image was made from that task with docker commit.
func (e *Executor) taskContainers(ctx context.Context) (all []container.Summary, _ error) {
	labeled := client.ContainerListOptions{All: true, Filters: client.Filters{}.Add("label", skeplabel.Task)}
	existing, err := e.engine.api().ContainerList(ctx, labeled)
	if err != nil {
		return nil, engineError(ctx, err)
	}
	for _, c := range existing.Items {
		if taskID := c.Labels[skeplabel.Task]; !strings.HasSuffix(containerName(c), "."+taskID) {
			image, err := e.engine.api().ImageInspect(ctx, c.ImageID)
			if err != nil && !errdefs.IsNotFound(err) {
				return nil, engineError(ctx, err)
			}
			if image.Config != nil && image.Config.Labels[skeplabel.Task] == taskID {
				continue
			}
		}
		all = append(all, c)
	}
	return all, nil
}

// removeAll removes the containers of all tasks except those in but. It continues after errors.
func (e *Executor) removeAll(ctx context.Context, all []container.Summary, but map[string]bool) error {
	var removals panics.Group
	removals.SetLimit(4) // more would not make the engine faster
	var mu sync.Mutex    // guards errs
	var errs []error
	for _, c := range all {
		taskID := c.Labels[skeplabel.Task]
		if but[taskID] {
			continue
		}
		removals.Go(func() error {
			limited, cancel := context.WithTimeout(ctx, removeTimeout)
			defer cancel()
			mayBeKept := c.Labels[swarmv1.LabelStack] != "" // only the task could tell
			if err := e.remove(limited, taskID, c.ID, mayBeKept); err != nil {
				mu.Lock()
				defer mu.Unlock()
				errs = append(errs, fmt.Errorf("remove what was left of task %s: %w", taskID, err))
				return nil
			}
			e.removeSubstitutes(limited, c.Mounts)
			return nil
		})
	}
	_ = removals.Wait() // all errors are in errs
	return errors.Join(errs...)
}
