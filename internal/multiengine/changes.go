package multiengine

import (
	"context"
	"net/url"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine/state"
)

// The methods of this file change a container, and then its record in a swarm.

// Rename renames a container. It fails if another container on any engine has the name.
func (c *Cluster) Rename(ctx context.Context, ref, name string) error {
	found, err := c.Reachable(ctx, ref)
	if err != nil {
		return err
	}
	if err := c.Containers.Rename(ctx, found, name); err != nil {
		return err
	}
	return c.Rescheduler.RecordName(ctx, found, state.PlainName(name))
}

// Update changes the resources or the restart policy of a container, and returns the engine's response.
func (c *Cluster) Update(ctx context.Context, found *state.Container, body []byte, v apiversion.Version) ([]byte, error) {
	answer, err := c.Containers.Update(ctx, found, body, v)
	if err != nil {
		return nil, err
	}
	return answer, c.Rescheduler.RecordUpdate(ctx, found, body)
}

// Remove removes a container.
func (c *Cluster) Remove(ctx context.Context, ref string, query url.Values) error {
	found, err := c.Reachable(ctx, ref)
	if err != nil {
		return err
	}
	if err := c.Containers.Remove(ctx, found, query); err != nil {
		return err
	}
	if query.Get("link") == "" {
		c.Rescheduler.RecordRemoval(ctx, found)
	}
	return nil
}
