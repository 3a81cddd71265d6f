package freezer

import (
	"context"
	"maps"
	"slices"
	"time"
)

// maxHold is how long an exec that does not start can delay a freeze.
const maxHold = 10 * time.Second

// Hold blocks while a container is frozen or about to be. It then delays freezes of that container until the returned
// context ends: with ctx, by release, or after maxHold. The caller must call release.
func (f *Freezer) Hold(ctx context.Context, containerID string) (held context.Context, release func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for slices.ContainsFunc(f.reserved, func(c Container) bool { return c.ID == containerID }) {
		f.reservedChanged.Wait()
	}
	maps.DeleteFunc(f.holds, func(hold context.Context, _ string) bool { return hold.Err() != nil })
	held, release = context.WithTimeout(ctx, maxHold)
	f.holds[held] = containerID
	return held, release
}

// reserve blocks new holds of exactly these containers, and waits until their present ones have ended.
func (f *Freezer) reserve(containers []Container) {
	f.mu.Lock()
	f.reserved = containers
	holds := maps.Clone(f.holds)
	f.mu.Unlock()
	f.reservedChanged.Broadcast()
	for hold, id := range holds {
		if slices.ContainsFunc(containers, func(c Container) bool { return c.ID == id }) {
			<-hold.Done()
		}
	}
}
