package model

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/wake"
)

const (
	// minListInterval is the least time between two reads of a list.
	minListInterval = 500 * time.Millisecond
	// inventoryLag is how much earlier than the lists of skep its events are: they come from the engines,
	// whose lists it reads when it gets them. Busy engines need more, so each list that was stale is read
	// once more after confirmDelay.
	inventoryLag = 100 * time.Millisecond
	confirmDelay = 2 * time.Second
)

// list is read again and again, in intervals that follow its cost: a manager must not notice
// the page.
type list struct {
	kind string // stale objects of this kind make the list stale
	read func(context.Context) error
	// often is how many times longer than its last read a stale list waits for the next one, and idle how
	// long a list waits at least that no event has made stale.
	often int
	idle  time.Duration
	// always is set if no events tell of changes: the list counts as stale at all times.
	always bool
	// latency is the part of each read that costs the manager nothing.
	latency time.Duration

	stale   bool
	since   time.Time // when it has become stale
	confirm bool      // the last read was of a stale list
	ended   time.Time // end of the last read; zero before the first
	cost    time.Duration
}

// next returns when the list is to be read.
func (l *list) next() time.Time {
	if l.ended.IsZero() {
		return time.Time{}
	}
	interval := max(minListInterval, time.Duration(l.often)*l.cost)
	switch {
	case l.always:
	case l.stale:
		if settled := l.since.Add(inventoryLag); settled.After(l.ended.Add(interval)) {
			return settled
		}
	case l.confirm:
		interval = max(interval, confirmDelay)
	default:
		interval = max(l.idle, 10*interval)
	}
	return l.ended.Add(interval)
}

// keepReading reads lists when they are due until ctx is done. It returns the first error.
func keepReading(ctx context.Context, news *staleness, lists ...*list) error {
	for ctx.Err() == nil {
		for _, l := range lists {
			if news.take(l.kind) && !l.stale {
				l.stale, l.since = true, time.Now()
			}
		}
		due := lists[0]
		for _, l := range lists[1:] {
			if l.next().Before(due.next()) {
				due = l
			}
		}
		if wait := time.Until(due.next()); wait > 0 {
			timer := time.NewTimer(wait)
			select {
			case <-timer.C:
			case <-news.signal:
			case <-ctx.Done():
			}
			timer.Stop()
			continue
		}
		if err := due.update(ctx); err != nil {
			return err
		}
	}
	return nil
}

// update reads the list, and measures how long that takes.
func (l *list) update(ctx context.Context) error {
	l.confirm, l.stale = l.stale, false // changes during the read make it stale again
	started := time.Now()
	err := l.read(ctx)
	l.ended = time.Now()
	l.cost = max(0, l.ended.Sub(started)-l.latency)
	return err
}

// staleness is what events say has changed since it was read.
type staleness struct {
	signal wake.Signal

	mu    sync.Mutex
	kinds map[string]bool // guarded by mu
	ids   map[string]bool // of containers; guarded by mu
}

func newStaleness() *staleness {
	return &staleness{signal: wake.New(), kinds: map[string]bool{}, ids: map[string]bool{}}
}

// mark makes all lists of a kind stale.
func (s *staleness) mark(kind string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kinds[kind] = true
	s.signal.Notify()
}

// take reports whether a kind has been marked since the last call.
func (s *staleness) take(kind string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	marked := s.kinds[kind]
	delete(s.kinds, kind)
	return marked
}

// markContainer makes one container stale.
func (s *staleness) markContainer(id string) {
	s.mu.Lock()
	s.ids[id] = true
	s.mu.Unlock()
	s.mark(changedContainers)
}

// takeContainers returns the containers that are stale.
func (s *staleness) takeContainers() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	ids := slices.Collect(maps.Keys(s.ids))
	clear(s.ids)
	return ids
}
