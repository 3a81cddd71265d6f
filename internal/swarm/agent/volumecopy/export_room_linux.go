package volumecopy

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// Several stacks are saved at a time, and each may need a staged copy of its data. An export that finds no room while others
// have such copies waits for their end. So all exports succeed that would succeed one after the other.

// exportRoom knows the exports with staged copies. The zero value has none.
type exportRoom struct {
	mu sync.Mutex
	// promised has the bytes that each of them has yet to write. It is guarded by mu.
	promised map[*tarExport]int64
}

var errRoomTaken = errors.New("other exports have the room")

// claim calls find with the bytes that other exports have yet to write. If that returns true, e gets size more bytes.
func (r *exportRoom) claim(e *tarExport, size int64, find func(promised int64) bool) (hasRoom bool, _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var promised int64
	others := 0
	for other, bytes := range r.promised {
		if other != e {
			promised += bytes
			others++
		}
	}
	if find(promised) {
		if r.promised == nil {
			r.promised = map[*tarExport]int64{}
		}
		r.promised[e] += size
		return true, nil
	}
	if others > 0 {
		return false, errRoomTaken
	}
	return false, nil
}

// markWritten records that the free space of the disks shows the copies of e.
func (r *exportRoom) markWritten(e *tarExport) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, hasCopies := r.promised[e]; hasCopies {
		r.promised[e] = 0
	}
}

func (r *exportRoom) leave(e *tarExport) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.promised, e)
}

func (r *exportRoom) isEmpty() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.promised) == 0
}

// claimRoom gives a source a directory with room for a copy, if there is one.
func (e *tarExport) claimRoom(s *source) (hasRoom bool, _ error) {
	find := func(promised int64) bool { return e.findRoom(s, promised) }
	hasRoom, err := e.exports.claim(e, e.sizes[s].Bytes, find)
	if hasRoom || err != nil {
		return hasRoom, err
	}
	_ = e.staging.sweep(e.storage) // the copies of an export that has just ended may still be there; Run reports errors
	return e.exports.claim(e, e.sizes[s].Bytes, find)
}

// planBesideOthers is plan, but waits while other exports have the room.
func (e *tarExport) planBesideOthers(ctx context.Context) error {
	for {
		if err := e.plan(ctx); !errors.Is(err, errRoomTaken) {
			return err
		}
		e.staged = nil // or two exports could wait for each other
		e.exports.leave(e)
		for isEmpty := false; !isEmpty; isEmpty = e.exports.isEmpty() {
			if err := backoff.Sleep(ctx, time.Second); err != nil {
				return err
			}
		}
	}
}
