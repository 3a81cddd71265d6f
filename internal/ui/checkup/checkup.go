// Package checkup asks a manager for the report of skep doctor while the first page is open. It never mends anything.
package checkup

import (
	"context"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/ui/model"
)

const (
	// The time between two examinations is timePerNode for each node, and at least minInterval. Each node probes
	// its paths in each examination, so on average at most one node does that in timePerNode.
	minInterval = time.Minute
	timePerNode = 2 * time.Second
	// wantedTime is how long examinations go on after a call of Status. Open pages call it more often.
	wantedTime = time.Minute
	// timeout limits one examination.
	timeout = time.Minute
)

// Examiner keeps the last report. It is safe for concurrent use.
type Examiner struct {
	feed    model.Feed
	client  *skepclient.Client
	wanted  wake.Signal
	changed wake.Broadcast

	mu       sync.Mutex // guards the fields below
	wantedAt time.Time
	last     result
}

// New returns an Examiner of the Docker API that client connects to.
func New(feed model.Feed, client *skepclient.Client) *Examiner {
	return &Examiner{feed: feed, client: client, wanted: wake.New()}
}

// Changed returns a channel that is closed at the end of the next examination.
func (e *Examiner) Changed() <-chan struct{} { return e.changed.Next() }

// Status returns what the last examination and the answer of skep status add to a view, and asks for further
// examinations. It does not block. Only admins of a swarm of skep get examinations. e and current may be nil. The result
// is nil if there is neither source.
func (e *Examiner) Status(v *model.View, current *swarmstatus.Status) *Status {
	if e == nil || !canExamine(v) {
		if current == nil {
			return nil
		}
		s := result{}.updatedBy(current, v).statusFor(v, time.Now())
		s.Pending = false
		s.Interval = 0
		return s
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.wantedAt = time.Now()
	e.wanted.Notify()
	return e.last.updatedBy(current, v).statusFor(v, e.wantedAt)
}

func canExamine(v *model.View) bool { return v.Skep && v.Allows(access.Admin) }

func intervalOf(v *model.View) time.Duration {
	return max(minInterval, time.Duration(len(v.Nodes))*timePerNode)
}

// Run examines the swarm at intervals while Status is called, until ctx is done.
func (e *Examiner) Run(ctx context.Context) error {
	for {
		select {
		case <-e.wanted:
		case <-ctx.Done():
			return nil
		}
		e.mu.Lock()
		isWanted := time.Since(e.wantedAt) < wantedTime
		e.mu.Unlock()
		if !isWanted || !canExamine(e.feed.View()) {
			continue
		}
		examination, cancel := context.WithTimeout(ctx, timeout)
		r, err := e.client.Doctor(examination)
		cancel()
		view := e.feed.View()
		e.mu.Lock()
		e.last = e.last.next(r, err, view, time.Now().Round(0))
		e.mu.Unlock()
		e.changed.Notify()
		if backoff.Sleep(ctx, intervalOf(view)) != nil {
			return nil
		}
	}
}
