package imagegc

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
)

// eventDelay is how long after its end a pull still expects its event.
const eventDelay = 10 * time.Minute

// pull is a pull of skep that is running, or has not had its event yet.
type pull struct {
	name         string // as in the engine's event
	began, ended time.Time
	hadEvent     bool
	// foreign has the IDs of the images that the pull cannot have brought: those that the engine had before it,
	// and those that users have claimed since.
	foreign map[string]bool
}

// Pulling must be called before skep pulls an image for a task, and done when that pull has ended. auth is the
// pull's login.
func (c *Collector) Pulling(ctx context.Context, ref, auth string) (done func(error)) {
	name := engineName(ref)
	before, err := c.engine.inspect(ctx, name)
	if err == nil {
		c.verify(before) // the pull hides traces of users
	}
	p := &pull{name: name, began: time.Now(), foreign: map[string]bool{}}
	c.mu.Lock()
	c.pulls = append(slices.DeleteFunc(c.pulls, (*pull).isOver), p)
	c.mu.Unlock()

	existing, listErr := c.engine.images(ctx)
	c.mu.Lock()
	for _, img := range existing {
		p.foreign[img.ID] = true
	}
	c.mu.Unlock()

	return func(pullErr error) {
		defer c.check.Notify()
		if pullErr != nil {
			c.endFailedPull(p, before.ID)
			return
		}
		after, err := c.engine.inspect(ctx, name)
		if before.ID != "" && before.ID != after.ID {
			c.recordLostTag(ctx, before.ID, name)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		p.ended = time.Now()
		isNew := listErr == nil && !p.foreign[after.ID]
		if p.foreign = nil; err == nil && (isNew || c.state.Images[after.ID] != nil) {
			c.recordLocked(after, name, auth)
		}
	}
}

func (p *pull) isRunning() bool { return p.ended.IsZero() }

func (p *pull) isOver() bool {
	return !p.isRunning() && (p.hadEvent || time.Since(p.ended) > eventDelay)
}

// endFailedPull forgets a pull. id is the image that had its name before.
func (c *Collector) endFailedPull(p *pull, id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pulls = slices.DeleteFunc(c.pulls, func(other *pull) bool { return other == p })
	if p.hadEvent { // failed pulls have no event, so it was that of a user
		c.claimLocked(id)
	}
}

func (c *Collector) recordLocked(img image, name, auth string) {
	r := c.state.Images[img.ID]
	if r == nil {
		r = new(record)
		c.state.Images[img.ID] = r
	}
	for _, n := range img.names() {
		// A pull by tag adds a digest, too.
		isOwn := n == name || hasDigest(n) && repository(n) == repository(name)
		if isOwn && !slices.Contains(r.Names, n) {
			r.Names = append(r.Names, n)
		}
	}
	r.Tagged, r.Used = img.Metadata.LastTagTime, time.Now()
	r.rememberLogin(repository(name), auth)
	c.saveSoonLocked()
}

// recordLostTag updates the record of an image after skep has pulled another one by its tag. containerd's
// store gives it a new LastTagTime then.
func (c *Collector) recordLostTag(ctx context.Context, id, tag string) {
	img, err := c.engine.inspect(ctx, id)
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.state.Images[id]; r != nil && err == nil {
		r.Names = slices.DeleteFunc(r.Names, func(n string) bool { return n == tag })
		r.Tagged = img.Metadata.LastTagTime
		c.saveSoonLocked()
	} else if errdefs.IsNotFound(err) {
		c.dropLocked(id)
	}
}

// verify reports whether an image has a record that describes it. It drops a record that does not, unless a
// running pull of skep may be the reason.
func (c *Collector) verify(img image) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.state.Images[img.ID]; r != nil && r.describes(img) {
		return true
	}
	if !slices.ContainsFunc(c.pulls, (*pull).isRunning) {
		c.dropLocked(img.ID)
	}
	return false
}

// engineName returns the name under which an engine stores a pulled image: with a digest, it has no tag.
func engineName(ref string) string {
	name, err := reference.ParseDockerRef(ref)
	if err != nil {
		return ref
	}
	return reference.FamiliarString(name)
}

// repository returns a name without its tag and digest, or "" if it is not a name.
func repository(ref string) string {
	name, err := reference.ParseNormalizedNamed(ref)
	if err != nil {
		return ""
	}
	return reference.FamiliarName(name)
}

func hasDigest(name string) bool { return strings.Contains(name, "@") }
