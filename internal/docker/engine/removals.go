package engine

import (
	"maps"
	"sync"
	"time"
)

const (
	// removalMemory is how long the removal of a volume is remembered. Its next creation may be missed, so an
	// old entry could be taken for the removal of a later volume.
	removalMemory = 5 * time.Minute
	// maxRemovals limits the remembered removals. Further ones are dropped.
	maxRemovals = 10_000
)

// removals has the times at which events have reported the removal of volumes.
type removals struct {
	mu     sync.Mutex
	byName map[string]time.Time // guarded by mu
	swept  time.Time            // when expired entries were last dropped; guarded by mu
}

// note records an event of a volume.
func (r *removals) note(ev Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byName == nil {
		r.byName = map[string]time.Time{}
	}
	if time.Since(r.swept) > removalMemory {
		maps.DeleteFunc(r.byName, func(_ string, at time.Time) bool { return time.Since(at) > removalMemory })
		r.swept = time.Now()
	}
	switch {
	case ev.Action == "create":
		delete(r.byName, ev.Actor.ID)
	case ev.Action == "destroy" && len(r.byName) < maxRemovals:
		r.byName[ev.Actor.ID] = time.Now()
	}
}

// VolumeRemovedAt returns when the engine reported that a client had removed a volume, if that was in the last
// few minutes. Otherwise it returns zero, also for a volume that has disappeared without an event.
func (e *Engine) VolumeRemovedAt(name string) time.Time {
	e.removals.mu.Lock()
	defer e.removals.mu.Unlock()
	at := e.removals.byName[name]
	if time.Since(at) > removalMemory {
		return time.Time{}
	}
	return at
}
