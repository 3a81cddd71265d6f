package imagegc

import (
	"context"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// Hold keeps the image of a task from being removed until release is called. It waits for the end of a removal
// that is in progress. Its only error is that of ctx.
func (c *Collector) Hold(ctx context.Context, spec *swarmv1.ContainerSpec) (release func(), err error) {
	c.mu.Lock()
	c.preparing[spec]++
	removal := c.removal
	c.mu.Unlock()
	release = func() {
		c.Touch(spec)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.preparing[spec]--; c.preparing[spec] == 0 {
			delete(c.preparing, spec)
		}
	}
	if removal != nil {
		select {
		case <-removal:
		case <-ctx.Done():
			release()
			return nil, ctx.Err()
		}
	}
	return release, nil
}

// Touch records that a task uses its image now. It keeps the task's login in memory, to ask the registry about
// the older images of that repository.
func (c *Collector) Touch(spec *swarmv1.ContainerSpec) {
	var used extension.ImageSet
	used.Add(spec)
	repo, auth := repository(spec.GetImage()), spec.GetPullOptions().GetRegistryAuth()
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, r := range c.state.Images {
		if used.Contains(id) || slices.ContainsFunc(r.Names, used.Contains) {
			r.Used, c.dirty = time.Now(), true
		}
		if r.isIn(repo) {
			r.rememberLogin(repo, auth)
		}
	}
}

// isHeldLocked reports whether a task that is being prepared may need an image. A task that has only a tag may get
// any image of its repository.
func (c *Collector) isHeldLocked(img image) bool {
	var held extension.ImageSet
	for spec := range c.preparing {
		held.Add(spec)
		isExact := hasDigest(spec.GetImage()) || spec.GetPullOptions().GetResolved() != nil
		if r := c.state.Images[img.ID]; !isExact && r != nil && r.isIn(repository(spec.GetImage())) {
			return true
		}
	}
	return slices.ContainsFunc(img.references(), held.Contains)
}
