package imagegc

import (
	"context"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/skep/skep/internal/lib/backoff"
)

// reconnectPause is the delay before the engine's events are requested again.
const reconnectPause = 2 * time.Second

// followEvents applies the engine's image events until ctx is done. They include requests that do not pass
// through skep.
func (c *Collector) followEvents(ctx context.Context) {
	for {
		err := c.followOnce(ctx)
		c.setFollowing(false)
		if backoff.Sleep(ctx, reconnectPause) != nil {
			return
		}
		c.log.Debug("the engine's image events have ended; reconnecting", "err", err)
	}
}

func (c *Collector) followOnce(ctx context.Context) error {
	// An engine that has restarted may have other directories.
	if err := c.findDirs(ctx); err != nil {
		return err
	}
	apply := func(e events.Message) error { return c.applyEvent(ctx, e) }
	// The engine keeps its last 256 events. Nothing is removed before those have been applied.
	if err := c.engine.events(ctx, c.nextEvent(), time.Now(), apply); err != nil {
		return err
	}
	c.setFollowing(true)
	c.check.Notify()
	return c.engine.events(ctx, c.nextEvent(), time.Time{}, apply)
}

func (c *Collector) nextEvent() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.LastEvent.Add(time.Nanosecond)
}

func (c *Collector) setFollowing(following bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.following = following
}

func (c *Collector) applyEvent(ctx context.Context, e events.Message) error {
	at, subject := time.Unix(0, e.TimeNano), e.Actor.ID
	var pulled image
	if e.Action == events.ActionPull && !c.takeOwnEvent(subject, at) {
		var err error
		if pulled, err = c.engine.inspect(ctx, subject); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch e.Action {
	case events.ActionPull:
		c.claimLocked(pulled.ID)
		for id, r := range c.state.Images {
			if r.isIn(subject) { // docker pull --all-tags
				c.claimLocked(id)
			}
		}
	case events.ActionTag, events.ActionLoad, events.ActionImport, events.ActionCreate:
		c.claimLocked(subject)
	case events.ActionDelete:
		c.dropLocked(subject)
	}
	c.state.LastEvent = at
	if len(c.state.Images) > 0 {
		// After a restart, the event of skep's own pull would look like a user's.
		c.saveSoonLocked()
	}
	return nil
}

// takeOwnEvent reports whether the event of a pull is that of a pull of skep. Each of those has one event, so a
// user's pull at the same time is noticed, too.
func (c *Collector) takeOwnEvent(name string, at time.Time) bool {
	name = engineName(name)
	c.mu.Lock()
	defer c.mu.Unlock()
	var own *pull // of several, the one that has ended first: the others may still have later events
	for _, p := range c.pulls {
		matches := p.name == name && !at.Before(p.began) && (p.isRunning() || !at.After(p.ended))
		if matches && !p.hadEvent && (own == nil || p.endedBefore(own)) {
			own = p
		}
	}
	if own != nil {
		own.hadEvent = true
	}
	return own != nil
}

func (p *pull) endedBefore(other *pull) bool {
	return !p.isRunning() && (other.isRunning() || p.ended.Before(other.ended))
}

// claimLocked makes an image a user's for as long as the engine has it.
func (c *Collector) claimLocked(id string) {
	c.dropLocked(id)
	for _, p := range c.pulls {
		if p.isRunning() {
			p.foreign[id] = true
		}
	}
}
