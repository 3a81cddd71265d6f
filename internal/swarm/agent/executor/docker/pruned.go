package docker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// An engine protects only running containers and their networks. So prunes remove those of a task that has not
// started yet, and the task has to be prepared again.

// isPruned reports whether a task's container is gone, or is being removed.
func (e *Executor) isPruned(ctx context.Context, t *swarmv1.Task) bool {
	c, err := e.find(ctx, t)
	return err == nil && (c == nil || c.State.Status == container.StateRemoving)
}

// prunedError returns the error of a task that has lost its container before its start.
func prunedError(t *swarmv1.Task) error {
	return &executor.SetupError{Err: errdefs.ErrNotFound.WithMessage("No such container: " + swarmv1.TaskName(t))}
}

// pruneRetries limits how often the creation of a container is repeated because a network was removed.
const pruneRetries = 5

// removedError is the error of a container that could not be created or started without one of its networks.
type removedError struct{ error }

func (e *removedError) Unwrap() error { return e.error }

func isNetworkRemoved(err error) bool { return errors.As(err, new(*removedError)) }

// explain returns err as a removedError if a network of the task was removed after a time. It asks the engine,
// because the text of err depends on the moment and on the engine's version.
func (n *networks) explain(ctx context.Context, t *swarmv1.Task, since time.Time, err error) error {
	needed := ownNetworks(t)
	if errdefs.IsUnavailable(err) || len(needed) == 0 {
		return err
	}
	filters := client.Filters{}.Add("label", skeplabel.Network)
	existing, listErr := n.engine.api().NetworkList(ctx, client.NetworkListOptions{Filters: filters})
	if listErr != nil {
		return err
	}
	for _, a := range needed {
		// A newer one was created again for another task.
		isKept := slices.ContainsFunc(existing.Items, func(nw network.Summary) bool {
			return nw.Labels[skeplabel.Network] == a.GetNetwork().GetId() && !nw.Created.After(since)
		})
		if !isKept {
			return &removedError{err}
		}
	}
	return err
}
