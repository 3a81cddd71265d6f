package docker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

const (
	// The pause after a start that has failed although the managers answer.
	firstRestartPause, maxRestartPause = 250 * time.Millisecond, 30 * time.Second
	// maxRestarts is the number of containers that are examined and started at a time.
	maxRestarts = 8
)

// restart is a container on an overlay network that the engine may have failed to restart. The engine tries that
// only once, and the container needs skep and a manager for its address.
type restart struct {
	name     string
	networks []string // the names of its overlay networks
	pause    backoff.Backoff
	due      time.Time
	err      error // why it does not run; nil before the first attempt
	over     bool  // it runs, or must not be started
}

// restartFailed starts the containers whose restart by the engine has failed.
func (r *recovery) restartFailed(ctx context.Context) (found []finding.Finding, _ error) {
	if r.rescan {
		if err := r.scan(ctx); err != nil {
			return nil, err
		}
		r.rescan = false
	}
	var attempts panics.Group
	attempts.SetLimit(maxRestarts)
	for id, c := range r.restarts {
		if time.Now().Before(c.due) {
			continue
		}
		attempts.Go(func() error {
			c.over, c.err = r.restart(ctx, id, c)
			return nil
		})
	}
	_ = attempts.Wait() // always nil
	maps.DeleteFunc(r.restarts, func(_ string, c *restart) bool { return c.over })
	for _, id := range slices.Sorted(maps.Keys(r.restarts)) {
		c := r.restarts[id]
		if c.err == nil {
			continue
		}
		if errdefs.IsUnavailable(c.err) {
			return nil, c.err
		}
		found = append(found, finding.Finding{
			Check: finding.Container,
			Cause: fmt.Sprintf("The container %s cannot be restarted: %v.", c.name, c.err),
			Remedy: "skep starts it as soon as that is possible; it needs an unlocked manager that leads. " +
				"If a task has its address, replace the task with docker service update --force. " +
				"To keep it stopped, run docker update --restart no " + c.name + ".",
		})
	}
	return found, nil
}

// scan adds the containers of docker run that need an overlay network. It adds those that seem to run, too: the
// list may be older than a restart that is just failing.
func (r *recovery) scan(ctx context.Context) error {
	overlays, err := r.overlays(ctx)
	if err != nil || len(overlays) == 0 {
		return err
	}
	existing, err := r.exec.engine.api().ContainerList(ctx, client.ContainerListOptions{All: true})
	if err != nil {
		return engineError(ctx, err)
	}
	networks := map[string][]string{} // by the ID and the name of a container
	for _, c := range existing.Items {
		for _, n := range overlays {
			if c.NetworkSettings != nil && c.NetworkSettings.Networks[n.Name] != nil {
				networks[c.ID] = append(networks[c.ID], n.Name)
			}
		}
		networks[containerName(c)] = networks[c.ID]
	}
	for _, c := range existing.Items {
		own := networks[c.ID]
		shared := networks[container.NetworkMode(c.HostConfig.NetworkMode).ConnectedContainer()]
		if c.Labels[skeplabel.Task] != "" || len(own)+len(shared) == 0 || r.restarts[c.ID] != nil {
			continue
		}
		r.restarts[c.ID] = &restart{
			name: containerName(c), networks: own, pause: backoff.Backoff{Min: firstRestartPause, Max: maxRestartPause},
		}
	}
	return nil
}

// restart starts a container if its restart has failed. It returns whether nothing is left to do, or else why
// the container does not run.
func (r *recovery) restart(ctx context.Context, id string, c *restart) (over bool, _ error) {
	before, err := r.inspect(ctx, id)
	switch {
	case err != nil:
		return errdefs.IsNotFound(err), err
	case before.State.Restarting && before.State.Error != "":
		return false, nil // the engine is about to give up
	case !restartHasFailed(before):
		return true, nil
	}
	switch nodeID, known := r.Node.Identity(ctx); {
	case !known:
		return false, errors.New("this node is locked, or cannot read its state")
	case nodeID == "":
		return false, errors.New("this node is part of no swarm")
	}
	for _, name := range c.networks {
		release, err := r.provide(ctx, name)
		if err != nil {
			return false, err
		}
		defer release()
	}
	answer, err := r.check(ctx, id, before.Config.Labels)
	if err != nil {
		return false, err
	}
	if answer.GetReplaced() { // it is examined again, because the move may be undone
		return false, nil
	}
	// A user or the leader may have changed it while the managers were asked.
	if now, err := r.inspect(ctx, id); err != nil || !restartHasFailed(now) {
		return false, err
	}
	if _, err := r.exec.engine.api().ContainerStart(ctx, id, client.ContainerStartOptions{}); err != nil {
		c.due = time.Now().Add(c.pause.Next())
		return false, engineError(ctx, err)
	}
	r.exec.log.Info("started a container that the engine could not restart", "container", c.name)
	return true, nil
}

func (r *recovery) inspect(ctx context.Context, id string) (container.InspectResponse, error) {
	found, err := r.exec.engine.api().ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	c := found.Container
	if err == nil && (c.State == nil || c.Config == nil || c.HostConfig == nil) {
		return c, errors.New("the engine's description of it is incomplete")
	}
	return c, engineError(ctx, err)
}

// restartHasFailed reports whether a container with a restart policy has run before, and its last start has failed.
// The engine keeps the error of a start until the next one succeeds, so it has applied the policy already: a
// container that it leaves stopped has no error.
func restartHasFailed(c container.InspectResponse) bool {
	started, _ := time.Parse(time.RFC3339Nano, c.State.StartedAt)
	failed := c.State.Status == container.StateExited && c.State.Error != ""
	return failed && !started.IsZero() && !c.HostConfig.RestartPolicy.IsNone()
}

// provide is like Executor.Provide, but returns an error unless the managers know the network.
func (r *recovery) provide(ctx context.Context, name string) (release func(), err error) {
	limited, cancel := context.WithTimeout(ctx, managerTimeout)
	defer cancel()
	found, err := r.Node.FindNetwork(limited, name)
	if err != nil {
		return nil, managerError(err)
	}
	return r.exec.Provide(ctx, name, func(context.Context, string) (*swarmv1.Network, error) { return found, nil })
}

// managerError returns only the text of an error of the managers, so that it is not taken for one of the engine.
func managerError(err error) error {
	if err == nil {
		return nil
	}
	return errors.New(strings.TrimSuffix(status.Convert(err).Message(), "."))
}
