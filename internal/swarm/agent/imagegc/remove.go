package imagegc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
)

const (
	managerTimeout = 10 * time.Second
	// registryPause is how long a registry is not asked again about an image that it has not confirmed. Some
	// registries count these requests as pulls.
	registryPause = 30 * time.Minute
)

// outcome is what a pass did with an image. Except for gone, it completes the phrase "3 images …".
type outcome string

const (
	gone          outcome = ""
	keptInUse     outcome = "are used by containers or other images"
	keptAsHistory outcome = "are used only by containers of stopped tasks " +
		"(keep fewer with docker swarm update --task-history-limit)"
	keptPreparing outcome = "are needed by starting tasks"
	keptNamed     outcome = "are named by services"
	keptOnlyCopy  outcome = "were not found in their registries"
	keptForUser   outcome = "were changed by users"
	keptByEngine  outcome = "could not be removed by the engine"
)

// keptImages counts the images that a pass has kept.
type keptImages map[outcome]int

func (k keptImages) String() string {
	if len(k) == 0 {
		return "no image is left that only skep has pulled"
	}
	var parts []string
	for _, why := range slices.Sorted(maps.Keys(k)) {
		parts = append(parts, fmt.Sprintf("%d %s", k[why], why))
	}
	return "of the images that skep has pulled, " + strings.Join(parts, "; ")
}

// collect removes the least recently used images until the disk is no fuller than the threshold. If it is still
// fuller after all that may be removed, the result is not nil.
func (c *Collector) collect(ctx context.Context) (keptImages, error) {
	if !c.measure() {
		return nil, nil
	}
	c.mu.Lock()
	ids := c.state.leastRecentlyUsed()
	c.mu.Unlock()
	inUse, err := c.imagesInUse(ctx)
	if err != nil {
		return nil, err
	}
	kept := keptImages{}
	for _, id := range ids {
		result, used := inUse[id]
		if !used {
			if result, err = c.collectImage(ctx, id); err != nil {
				return nil, err
			}
		}
		if result != gone {
			kept[result]++
		}
		if !c.measure() {
			return nil, nil
		}
	}
	return kept, nil
}

// imagesInUse returns why the images of all containers, and those on which others were built, are kept, by ID.
func (c *Collector) imagesInUse(ctx context.Context) (map[string]outcome, error) {
	containers, err := c.engine.containers(ctx)
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", err)
	}
	all, err := c.engine.images(ctx)
	if err != nil {
		return nil, fmt.Errorf("list images: %w", err)
	}
	inUse := map[string]outcome{}
	for _, user := range containers {
		if user.isStoppedTask() && inUse[user.ImageID] != keptInUse {
			inUse[user.ImageID] = keptAsHistory
		} else {
			inUse[user.ImageID] = keptInUse
		}
	}
	for _, img := range all {
		inUse[img.ParentID] = keptInUse
	}
	return inUse, nil
}

// collectImage removes an image if the managers and its registry permit that. An error ends the pass.
func (c *Collector) collectImage(ctx context.Context, id string) (outcome, error) {
	img, result, err := c.inspectOwn(ctx, id)
	if img == nil {
		return result, err
	}
	c.mu.Lock()
	references := img.references()
	if r := c.state.Images[id]; r != nil {
		references = append(references, r.Names...) // containerd's store forgets a digest with its tag
	}
	c.mu.Unlock()
	if unused, err := c.isUnused(ctx, references); !unused {
		return keptNamed, err
	}
	if !c.isInRegistry(ctx, id) {
		return keptOnlyCopy, ctx.Err()
	}
	// The registry may have taken long.
	if unused, err := c.isUnused(ctx, references); !unused {
		return keptNamed, err
	}
	return c.remove(ctx, *img)
}

// inspectOwn returns an image if it is still only skep's. Otherwise it returns nil and the reason.
func (c *Collector) inspectOwn(ctx context.Context, id string) (*image, outcome, error) {
	img, err := c.engine.inspect(ctx, id)
	switch {
	case errdefs.IsNotFound(err):
		c.mu.Lock()
		defer c.mu.Unlock()
		c.dropLocked(id)
		return nil, gone, nil
	case err != nil:
		c.log.Warn("cannot inspect an image; it is kept", "image", id, "err", err)
		return nil, keptByEngine, ctx.Err()
	case !c.verify(img):
		return nil, keptForUser, nil
	}
	return &img, gone, nil
}

func (c *Collector) isUnused(ctx context.Context, references []string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, managerTimeout)
	defer cancel()
	unused, err := c.cfg.IsUnused(ctx, references)
	if err != nil {
		return false, fmt.Errorf("ask the managers which images services need: %w", err)
	}
	return unused, nil
}

// isInRegistry reports whether a registry confirms that it has an image.
func (c *Collector) isInRegistry(ctx context.Context, id string) bool {
	c.mu.Lock()
	r := c.state.Images[id]
	if r == nil || time.Since(r.refused) < registryPause {
		c.mu.Unlock()
		return false
	}
	names, logins := slices.Clone(r.Names), maps.Clone(r.logins)
	c.mu.Unlock()
	var failures error
	for _, name := range names {
		if !hasDigest(name) {
			continue // the tag may be that of another image by now
		}
		ask := func(auth string) error { return c.engine.distribution(ctx, name, auth) }
		err := c.cfg.Login.Try(ctx, name, logins[repository(name)], ask)
		if err == nil {
			return true
		}
		failures = errors.Join(failures, err)
	}
	c.log.Info("keeping an image that its registry does not confirm", "image", id, "names", names, "err", failures)
	c.mu.Lock()
	defer c.mu.Unlock()
	r.refused = time.Now()
	return false
}

// remove removes an image after a last check, during which no task begins to be prepared.
func (c *Collector) remove(ctx context.Context, img image) (outcome, error) {
	c.mu.Lock()
	following, held := c.following, c.isHeldLocked(img)
	c.removal = make(chan struct{})
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		close(c.removal)
		c.removal = nil
	}()
	if !following {
		return keptByEngine, errors.New("the engine's events, which show what users pull, are not available")
	}
	if held {
		return keptPreparing, nil
	}
	containers, err := c.engine.containers(ctx)
	if err != nil || slices.ContainsFunc(containers, func(user container) bool { return user.ImageID == img.ID }) {
		return keptInUse, err
	}
	now, result, err := c.inspectOwn(ctx, img.ID)
	if now == nil {
		return result, err
	}
	for _, ref := range append(extraNames(*now), img.ID) {
		if err := c.engine.remove(ctx, ref); err != nil && !errdefs.IsNotFound(err) {
			c.log.Warn("the engine did not remove an image", "image", img.ID, "err", err)
			return keptByEngine, ctx.Err()
		}
	}
	c.log.Info("removed an image to free disk space", "image", img.ID, "names", now.names())
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropLocked(img.ID)
	c.status.Removed++
	return gone, nil
}

// extraNames returns the names that must be removed before an engine removes an image by its ID without force:
// it accepts one tag, and digests of the same repository.
func extraNames(img image) []string {
	names := img.names()
	if len(names) == 0 {
		return nil
	}
	first := repository(names[0])
	return slices.DeleteFunc(names[1:], func(name string) bool { return hasDigest(name) && repository(name) == first })
}
