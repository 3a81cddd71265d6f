package engine

import (
	"context"
	"slices"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// debounceDelay is the delay between an event and the refresh that it triggers. A client that
// changes something through this engine client refreshes the object itself, and the event
// arrives in the meantime; the delay avoids reading the object twice.
const debounceDelay = 10 * time.Millisecond

// markedAt returns the sequence number after which a response about a container covers an event
// with this action: that of the last request, or 0 if any response does. The latter is true for
// create, because IDs are never reused: a response that contains the container was sent after
// its creation.
func (e *Engine) markedAt(action string) uint64 {
	if action == "create" {
		return 0
	}
	return e.seq.Load()
}

// ForgetContainer removes a container from the inventory after the engine has confirmed its
// removal. Unlike RefreshContainer, it sends no request.
func (e *Engine) ForgetContainer(id string) {
	e.noteVolumes(nil, []string{id})
	e.containers.put(e.seq.Add(1), nil, []string{id})
}

// noteVolumes marks the volumes for a refresh when containers with volumes appear or disappear,
// because not every engine sends events for anonymous volumes. Call it before the table changes.
func (e *Engine) noteVolumes(fresh []*Container, gone []string) {
	comes := slices.ContainsFunc(fresh, func(c *Container) bool { return hasVolume(c) && e.containers.get(c.ID) == nil })
	goes := slices.ContainsFunc(gone, func(id string) bool { c := e.containers.get(id); return c != nil && hasVolume(c) })
	if comes || goes {
		e.dirty.mark(func(d *dirtySet) { d.volumes = true })
	}
}

func hasVolume(c *Container) bool {
	return slices.ContainsFunc(c.Mounts, func(m Mount) bool { return m.Type == "volume" })
}

// debounce waits until a burst of events is probably over. It returns false if ctx has ended.
func debounce(ctx context.Context) bool { return backoff.Sleep(ctx, debounceDelay) == nil }
