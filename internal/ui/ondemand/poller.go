// Package ondemand repeats expensive requests only while an open page shows their answers. It never returns an outdated
// answer.
package ondemand

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/skepclient"
)

const (
	// wantedTime is how long a call of Get counts as an open page. Open pages call it more often.
	wantedTime = 40 * time.Second
	// unsupportedInterval is the shortest time between two requests to a server without the route. It may be upgraded.
	unsupportedInterval = time.Minute
)

// Poller keeps the last answer to a request. It is safe for concurrent use.
type Poller[T any] struct {
	read     func(context.Context) (T, error)
	interval time.Duration
	timeout  time.Duration
	wanted   wake.Signal
	changed  wake.Broadcast

	mu       sync.Mutex // guards the fields below
	wantedAt time.Time
	last     Answer[T]
}

// Answer is the result of the last request.
type Answer[T any] struct {
	// Value is zero after a failure, and while IsPending or IsUnsupported is set.
	Value T
	// Time is the end of the request. Failure says why it has failed, and is "" if it has not.
	Time    time.Time
	Failure string
	// IsPending is set if no request has ended yet, or if the last one is too long ago.
	IsPending bool
	// IsUnsupported is set if the server lacks the route, or denies it to the user.
	IsUnsupported bool
}

// New returns a Poller that waits for interval between two calls of read, and gives each call timeout.
func New[T any](read func(context.Context) (T, error), interval, timeout time.Duration) *Poller[T] {
	return &Poller[T]{read: read, interval: interval, timeout: timeout, wanted: wake.New()}
}

// Changed returns a channel that is closed at the end of the next request. Call it before Get.
func (p *Poller[T]) Changed() <-chan struct{} { return p.changed.Next() }

// Get returns the last answer, and asks for another one. It does not block.
func (p *Poller[T]) Get() Answer[T] {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wantedAt = time.Now()
	p.wanted.Notify()
	isOld := time.Since(p.last.Time) > p.interval+p.timeout
	if isOld && !p.last.IsUnsupported {
		return Answer[T]{IsPending: true}
	}
	return p.last
}

// Await blocks until the answer is not pending, or until ctx is done.
func (p *Poller[T]) Await(ctx context.Context) {
	changed := p.Changed()
	if !p.Get().IsPending {
		return
	}
	select {
	case <-changed:
	case <-ctx.Done():
	}
}

// Run repeats the request while Get is called, until ctx is done.
func (p *Poller[T]) Run(ctx context.Context) error {
	for {
		select {
		case <-p.wanted:
		case <-ctx.Done():
			return nil
		}
		if !p.isWanted() {
			continue
		}
		answer := p.ask(ctx)
		p.mu.Lock()
		p.last = answer
		p.mu.Unlock()
		p.changed.Notify()

		pause := p.interval
		if answer.IsUnsupported {
			pause = max(pause, unsupportedInterval)
		}
		if backoff.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

func (p *Poller[T]) isWanted() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.wantedAt) < wantedTime
}

func (p *Poller[T]) ask(ctx context.Context) Answer[T] {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	value, err := p.read(ctx)
	// Use the wall clock, because the monotonic one stands still while a laptop is suspended.
	answer := Answer[T]{Time: time.Now().Round(0)}
	switch {
	case err == nil:
		answer.Value = value
	case errors.Is(err, skepclient.ErrNoRoute), errdefs.IsPermissionDenied(err):
		answer.IsUnsupported = true
	case ctx.Err() != nil:
		answer.Failure = "no answer within " + p.timeout.String()
	default:
		answer.Failure = err.Error()
	}
	return answer
}
