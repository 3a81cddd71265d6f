package store

import (
	"context"
	"sync"
	"sync/atomic"
	"weak"
)

// Sizes are in bytes of encoded changes.
const (
	// historySize is the size of the history for WatchFrom.
	historySize = 2 << 20
	// maxLag is how far a watch may fall behind.
	maxLag = 32 << 20
	// lagParts is the number of parts in which the commits beyond that are released.
	lagParts = 16
	// eventSize is the overhead added for each event.
	eventSize = 256
)

// Action is the kind of a change.
type Action uint8

const (
	Create Action = iota + 1
	Update
	Remove
)

// Event is the change of one object.
type Event struct {
	Action Action
	// Object is the new state, or the last one for Remove.
	Object Object
	// Old is the previous state for Update, else nil.
	Old Object
}

// Commit is one transaction. It is shared by all watches and must not be modified.
type Commit struct {
	Version uint64
	Events  []Event
}

type kindSet uint16

func (s kindSet) has(k Kind) bool { return s>>k&1 != 0 }

// history is a linked list of commits. Each watch follows it at its own pace; publishing a commit
// appends a link and wakes the watches that wait at the end. Links before oldest are only in memory
// while a watch has yet to read them. To limit that memory, the list is cut in parts, so that a
// slow watch retains at most one part.
type history struct {
	mu sync.Mutex // guards the fields below and writes of link.next
	// Its commit is the last one that is no longer available.
	oldest *link
	newest *link
	limit  int // limit for the size of the links after oldest
	maxLag int // limit for how far a watch may fall behind
	// A watch that lags reads the whole state again, and would lag again meanwhile. So it may fall
	// behind by the estimated size of the state, if that is more than maxLag.
	stateSize int
	// Where the list can be cut: the last link of each part that may still be read.
	parts   []part
	waiters map[kindSet]*waiter
	// Sentinel that follows a link at which the list was cut.
	cut *link
}

type link struct {
	commit *Commit
	kinds  kindSet
	size   int
	end    int // total size of all links up to this one
	next   atomic.Pointer[link]
}

type part struct {
	end  int
	last weak.Pointer[link]
}

// waiter is shared by all watches that wait for the same kinds.
type waiter struct {
	done chan struct{}
	// The link that ended the wait. Set before done is closed.
	next *link
}

func (h *history) start(version uint64, kept, slow int) {
	h.cut = &link{}
	h.cut.next.Store(h.cut)
	h.limit, h.maxLag = kept, slow
	h.oldest = &link{commit: &Commit{Version: version}}
	h.newest = h.oldest
	h.waiters = map[kindSet]*waiter{}
}

// reset makes all watches lag. The caller must hold h.mu.
func (h *history) reset(version uint64) {
	for l := h.oldest; l != nil; {
		next := l.next.Load()
		l.next.Store(h.cut)
		l = next
	}
	h.oldest = &link{commit: &Commit{Version: version}}
	h.newest, h.parts = h.oldest, nil
	for kinds, w := range h.waiters {
		h.wake(kinds, w, h.cut)
	}
}

// add publishes a commit. The caller must hold h.mu.
func (h *history) add(l *link) {
	l.size += eventSize * len(l.commit.Events)
	l.end = h.newest.end + l.size
	h.newest.next.Store(l)
	h.newest = l
	for l.end-h.oldest.end > h.limit && h.oldest != l {
		h.oldest = h.oldest.next.Load()
	}
	if n := len(h.parts); n == 0 || l.end-h.parts[n-1].end > h.maxLag/lagParts {
		h.parts = append(h.parts, part{l.end, weak.Make(l)})
	}
	for l.end-h.parts[0].end > max(h.maxLag, h.stateSize) {
		if last := h.parts[0].last.Value(); last != nil {
			last.next.Store(h.cut)
		}
		h.parts = h.parts[1:]
	}
	for kinds, w := range h.waiters {
		if kinds&l.kinds != 0 {
			h.wake(kinds, w, l)
		}
	}
}

func (h *history) wake(kinds kindSet, w *waiter, by *link) {
	w.next = by
	close(w.done)
	delete(h.waiters, kinds)
}

// Watch returns commits in order. It must be used by one goroutine only.
type Watch struct {
	history *history
	kinds   kindSet
	// The last link that was read.
	at *link
	// Commits up to this version are skipped.
	after uint64
}

// Watch returns a view, and a watch for all commits after it. If kinds are given, commits that
// change none of them are skipped.
func (s *Store) Watch(kinds ...Kind) (*View, *Watch) {
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	v := s.View()
	return v, &Watch{history: &s.history, kinds: setOf(kinds), at: s.history.newest, after: v.version}
}

// WatchFrom returns a watch for all commits after version, or ErrCompacted if they are no longer
// available.
func (s *Store) WatchFrom(version uint64, kinds ...Kind) (*Watch, error) {
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	at := s.history.oldest
	if version < at.commit.Version {
		return nil, ErrCompacted
	}
	for next := at.next.Load(); next != nil && next.commit.Version <= version; next = at.next.Load() {
		at = next
	}
	return &Watch{history: &s.history, kinds: setOf(kinds), at: at, after: version}, nil
}

func setOf(list []Kind) (set kindSet) {
	for _, k := range list {
		set |= 1 << k
	}
	if set == 0 {
		return 1<<kinds - 1
	}
	return set
}

// Next blocks until the next commit. It returns ErrLagged if commits were missed, or the error of
// ctx, after which the watch can still be used.
func (w *Watch) Next(ctx context.Context) (*Commit, error) {
	for {
		next := w.at.next.Load()
		if next == nil {
			var err error
			if next, err = w.wait(ctx); err != nil {
				return nil, err
			}
			if next == nil {
				continue
			}
		}
		w.at = next
		if next == w.history.cut {
			return nil, ErrLagged
		}
		if next.kinds&w.kinds != 0 && next.commit.Version > w.after {
			return next.commit, nil
		}
	}
}

// wait blocks until the next relevant commit. It returns nil if the list has more links already.
func (w *Watch) wait(ctx context.Context) (*link, error) {
	h := w.history
	h.mu.Lock()
	if w.at.next.Load() != nil {
		h.mu.Unlock()
		return nil, nil
	}
	here := h.waiters[w.kinds]
	if here == nil {
		here = &waiter{done: make(chan struct{})}
		h.waiters[w.kinds] = here
	}
	w.at = nil // otherwise it would retain all irrelevant commits
	h.mu.Unlock()

	select {
	case <-here.done:
		return here.next, nil
	case <-ctx.Done():
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if here.next != nil {
		return here.next, nil
	}
	w.at = h.newest
	return nil, ctx.Err()
}

// Close releases the memory that the watch retains. Next returns ErrLagged afterwards. Closing is
// optional for a watch that is no longer referenced.
func (w *Watch) Close() { w.at = w.history.cut }
