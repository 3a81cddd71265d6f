package pace

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// A request is late once it has taken lateBy longer than the fastest recent one. So a slow network alone makes
	// none late. That fastest time grows by drift with each request, until a faster one comes.
	lateBy = 5 * time.Millisecond
	drift  = 100 * time.Microsecond
	// maxYield limits one call of Yield.
	maxYield = 100 * time.Millisecond
	// After a wait, Yield does not block for that time divided by waitsPerWork. So background work keeps a quarter of
	// the time, however many requests are late.
	waitsPerWork = 3
)

// Foreground tracks requests that users wait for, so that background work can make way for them. They should all
// take about the same time on an idle machine. The zero value is ready to use.
type Foreground struct {
	mu        sync.Mutex // guards the fields below
	pending   []*request // oldest first
	fastest   time.Duration
	measured  bool      // a request has ended
	workUntil time.Time // Yield does not block before
}

type request struct {
	began time.Time
	done  chan struct{}
}

// Begin records a request. The caller must call end once.
func (f *Foreground) Begin() (end func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := &request{began: time.Now(), done: make(chan struct{})}
	f.pending = append(f.pending, r)
	return func() { f.end(r) }
}

func (f *Foreground) end(r *request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if took := time.Since(r.began); !f.measured || took < f.fastest+drift {
		f.fastest, f.measured = took, true
	} else {
		f.fastest += drift
	}
	f.pending = slices.DeleteFunc(f.pending, func(other *request) bool { return other == r })
	close(r.done)
}

// Yield blocks while requests are late, at most for maxYield or until ctx is done.
func (f *Foreground) Yield(ctx context.Context) {
	done := f.nextToAwait()
	if done == nil {
		return
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, maxYield)
	defer cancel()
	for ; done != nil && ctx.Err() == nil; done = f.nextToAwait() {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if until := time.Now().Add(time.Since(began) / waitsPerWork); until.After(f.workUntil) {
		f.workUntil = until
	}
}

// nextToAwait returns a channel that is closed when the oldest request ends, or nil if background work may continue.
func (f *Foreground) nextToAwait() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.pending) == 0 || time.Since(f.pending[0].began) < f.fastest+lateBy || time.Now().Before(f.workUntil) {
		return nil
	}
	return f.pending[0].done
}
