package model

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/wake"
)

const (
	// minListInterval is the minimum time between two reads of a list.
	minListInterval = 500 * time.Millisecond
	// inventoryLag is how long skep's lists usually lag behind its events.
	inventoryLag = 100 * time.Millisecond
	// recheckDelay is the time until a stale list is read a second time, in case the lag was longer.
	recheckDelay = 2 * time.Second
)

// list polls one list endpoint of the API. Slow lists are polled less often, to limit the load on the manager.
type list struct {
	kind string // events of this kind mark the list as stale
	read func(context.Context) error
	// costFactor sets the wait before a stale list is read: costFactor times cost.
	costFactor int
	// idleInterval is the minimum time between two reads while the list is not stale.
	idleInterval time.Duration
	// noEvents is set if the API has no events for this list. It is then always treated as stale.
	noEvents bool
	// latency is the network round trip, which is subtracted from the duration of each read.
	latency time.Duration

	stale      bool
	staleSince time.Time
	recheck    bool          // a second read is due; see recheckDelay
	lastRead   time.Time     // end of the last read; zero before the first
	took       time.Duration // duration of the last read
	// cost is the shorter duration of the last two reads. A node that stops answering delays one list by seconds.
	cost time.Duration
}

// next returns the time of the next read.
func (l *list) next() time.Time {
	if l.lastRead.IsZero() {
		return time.Time{}
	}
	interval := max(minListInterval, time.Duration(l.costFactor)*l.cost)
	switch {
	case l.noEvents:
	case l.stale:
		if settled := l.staleSince.Add(inventoryLag); settled.After(l.lastRead.Add(interval)) {
			return settled
		}
	case l.recheck:
		interval = max(interval, recheckDelay)
	default:
		interval = max(l.idleInterval, 10*interval)
	}
	return l.lastRead.Add(interval)
}

// pollLists reads each list when it is due, until ctx is done. It returns the first error.
func pollLists(ctx context.Context, marks *staleness, lists ...*list) error {
	for ctx.Err() == nil {
		for _, l := range lists {
			if marks.take(l.kind) && !l.stale {
				l.stale, l.staleSince = true, time.Now()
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
			case <-marks.signal:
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
	l.recheck, l.stale = l.stale, false // changes during the read make it stale again
	started := time.Now()
	err := l.read(ctx)
	l.lastRead = time.Now()
	took := max(0, l.lastRead.Sub(started)-l.latency)
	l.cost, l.took = min(took, cmp.Or(l.took, took)), took
	return err
}

// staleness records the lists and containers that events have marked as stale.
type staleness struct {
	signal wake.Signal

	mu    sync.Mutex
	kinds map[string]bool // guarded by mu
	ids   map[string]bool // container IDs; guarded by mu
}

func newStaleness() *staleness {
	return &staleness{signal: wake.New(), kinds: map[string]bool{}, ids: map[string]bool{}}
}

// mark marks the lists of a kind as stale.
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

// markContainer marks one container as stale.
func (s *staleness) markContainer(id string) {
	s.mu.Lock()
	s.ids[id] = true
	s.mu.Unlock()
	s.mark(changedContainers)
}

// takeContainers returns the IDs of the stale containers, and clears their marks.
func (s *staleness) takeContainers() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	ids := slices.Collect(maps.Keys(s.ids))
	clear(s.ids)
	return ids
}
