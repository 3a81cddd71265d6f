// Package usage measures the processors and memory that containers use, keeps the last hour of their sums for
// services, stacks and nodes, and draws it. It only reads from the Docker API, at a fixed maximum rate.
package usage

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/ui/model"
)

const (
	// RequestInterval is the minimum time between two requests. It bounds what measuring costs a manager.
	RequestInterval = 500 * time.Millisecond
	// MaxContainers is the most containers in a round. If more run, only those of watched subjects are measured.
	MaxContainers = 360
	// minRound is the minimum time between the starts of two rounds.
	minRound = 10 * time.Second
	// maxPointTime is the longest time that a point stands for. Rounds take longer if the machine was suspended.
	maxPointTime = 5 * time.Minute
	// retention is how long points are kept. Each request adds at most one point to each of five subjects, so
	// there are at most 5 * retention / RequestInterval of them, in a cluster of any size.
	retention = time.Hour

	// maxParallel and requestTimeout limit requests. Docker Engine 20.10 takes up to a second to answer.
	maxParallel    = 4
	requestTimeout = 5 * time.Second

	// watchTime is how long a subject is watched after it was drawn. Open pages are drawn more often.
	watchTime = 90 * time.Second
	// maxWatched is the most subjects that are watched. Further ones wait until others expire.
	maxWatched = 64
)

// Sampler measures containers in rounds while Run runs. It is safe for concurrent use.
type Sampler struct {
	feed    model.Feed
	api     API
	changed wake.Broadcast

	readings map[string]reading // of the last round, by container; only Run uses it

	mu      sync.Mutex // guards the fields below
	last    round
	series  map[Subject][]point // oldest first
	watched map[Subject]time.Time
}

// round is one measurement of all selected containers.
type round struct {
	began, ended time.Time // zero before the first round
	inventory    *inventory
	selected     []*target
	// subjects get a point. It is nil for all of them, unless there are more than MaxContainers.
	subjects map[Subject]bool
}

// New returns a Sampler of the containers in the views of feed.
func New(feed model.Feed, api API) *Sampler {
	return &Sampler{feed: feed, api: api, series: map[Subject][]point{}, watched: map[Subject]time.Time{}}
}

// Changed returns a channel that is closed at the end of the next round.
func (s *Sampler) Changed() <-chan struct{} { return s.changed.Next() }

// Run measures until ctx is done. Containers that cannot be measured leave gaps.
func (s *Sampler) Run(ctx context.Context) error {
	var known *inventory
	for ctx.Err() == nil {
		changed := s.feed.Changed()
		view := s.feed.View()
		if view.Kind == "" { // not connected yet
			select {
			case <-changed:
				_ = backoff.Sleep(ctx, time.Second) // containers are listed after the first view
			case <-ctx.Done():
			}
			continue
		}
		if known == nil || known.view != view {
			known = inventoryOf(view)
		}
		r := round{began: time.Now(), inventory: known}
		r.selected, r.subjects = known.choose(s.watchedSubjects())
		readings := s.measure(ctx, r.selected)
		r.ended = time.Now()
		s.record(r, readings)
		s.readings = readings
		s.changed.Notify()
		_ = backoff.Sleep(ctx, max(0, minRound-time.Since(r.began))) // the loop checks ctx
	}
	return nil
}

// measure returns the readings of the targets that have answered. After a timeout it skips the other containers of
// that node, so that one frozen engine does not delay the others.
func (s *Sampler) measure(ctx context.Context, targets []*target) map[string]reading {
	var (
		requests sync.WaitGroup
		slots    = make(chan struct{}, maxParallel)
		mu       sync.Mutex // guards readings and frozen
		readings = make(map[string]reading, len(targets))
		frozen   = map[string]bool{}
	)
	for _, t := range targets {
		slots <- struct{}{} // requests end with ctx
		mu.Lock()
		skip := frozen[t.node]
		mu.Unlock()
		if skip {
			<-slots
			continue
		}
		requests.Go(func() {
			defer func() { <-slots }()
			r, err := read(ctx, s.api, t.id)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				readings[t.id] = r
			} else if errors.Is(err, context.DeadlineExceeded) {
				frozen[t.node] = true
			}
		})
		if backoff.Sleep(ctx, RequestInterval) != nil {
			break
		}
	}
	requests.Wait()
	return readings
}

// record adds the points of a round, and drops old points and those of removed objects.
func (s *Sampler) record(r round, readings map[string]reading) {
	points := r.sum(s.readings, readings)
	s.mu.Lock()
	defer s.mu.Unlock()
	to := r.ended.Round(0) // the wall clock, which goes on while the machine is suspended
	from := s.last.ended.Round(0)
	if from.IsZero() || to.Sub(from) > maxPointTime {
		from = to.Add(-minRound)
	}
	for subject, p := range points {
		p.from, p.to = from, to
		s.series[subject] = append(s.series[subject], p)
	}
	for subject, all := range s.series {
		all = slices.DeleteFunc(all, func(p point) bool { return to.Sub(p.to) >= retention })
		if len(all) < cap(all)/4 {
			all = slices.Clone(all)
		}
		s.series[subject] = all
		if len(all) == 0 || !r.inventory.exists[subject] {
			delete(s.series, subject)
		}
	}
	s.last = r
}

// history returns the points of a subject and the last round, and watches the subject.
func (s *Sampler) history(subject Subject) ([]point, round) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.watched[subject]; ok || len(s.watched) < maxWatched {
		s.watched[subject] = time.Now()
	}
	return slices.Clone(s.series[subject]), s.last
}

func (s *Sampler) watchedSubjects() []Subject {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.watched, func(_ Subject, at time.Time) bool { return time.Since(at) > watchTime })
	return slices.Collect(maps.Keys(s.watched))
}
