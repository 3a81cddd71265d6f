package engine

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/coalesce"
)

// announcedFor is how long users' requests may wait for a container that an event has announced. If it is still
// unread then, the engine has trouble, and requests should not share that.
const announcedFor = 30 * time.Second

// announcements has the containers that events have reported as changed. They are read later, and users who act on
// an event must not get the state before it.
type announcements struct {
	reads coalesce.Group[struct{}]

	mu   sync.Mutex
	byID map[string]announcement // guarded by mu
}

type announcement struct {
	seq uint64 // only responses to later requests have the change
	at  time.Time
}

// announce records the containers that an event has marked.
func (e *Engine) announce(marked map[string]uint64) {
	a := &e.announced
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, seq := range marked {
		if a.byID == nil {
			a.byID = map[string]announcement{}
		}
		a.byID[id] = announcement{max(seq, a.byID[id].seq), time.Now()}
	}
}

// forgetRead drops the announcements that are no longer needed.
func (e *Engine) forgetRead() {
	a := &e.announced
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.byID, func(id string, known announcement) bool {
		return e.containers.readSince(id, known.seq) || time.Since(known.at) > announcedFor
	})
	if len(a.byID) == 0 {
		a.byID = nil
	}
}

// Announced returns the IDs of the containers that the inventory shows older than their last events, or not at all.
func (e *Engine) Announced() []string {
	e.forgetRead()
	e.announced.mu.Lock()
	defer e.announced.mu.Unlock()
	if e.announced.byID == nil {
		return nil
	}
	return slices.Collect(maps.Keys(e.announced.byID))
}

// ReadAnnounced reads these containers now.
func (e *Engine) ReadAnnounced(ctx context.Context) error {
	_, err := e.announced.reads.Do(ctx, "", func(ctx context.Context) (none struct{}, _ error) {
		for ids := range slices.Chunk(e.Announced(), markedAtOnce) {
			seq, err := e.nextSeq()
			if err == nil {
				err = e.readContainers(ctx, seq, ids)
			}
			if err != nil {
				return none, err
			}
		}
		return none, nil
	})
	return err
}
