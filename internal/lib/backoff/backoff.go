// Package backoff spaces out the attempts at something that fails: delays double from
// one attempt to the next up to a maximum, with jitter where many clients would
// otherwise return at the same moment. What is attempted, and for how long, is up to
// the caller.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff computes the delays between attempts. It belongs to one goroutine.
type Backoff struct {
	// Min is the first delay.
	Min time.Duration
	// Max is the longest delay. If it is not more than Min, all delays are Min.
	Max time.Duration
	// Jitter is the part of each delay that is random, from 0 to 1: with 0.5, a delay of
	// 10 seconds takes between 5 and 10.
	Jitter float64

	next time.Duration // before jitter; 0 for Min
}

// Next returns how long to wait before the next attempt.
func (b *Backoff) Next() time.Duration {
	delay := max(b.next, b.Min)
	b.next = min(2*delay, b.Max)
	if random := time.Duration(b.Jitter * float64(delay)); random > 0 {
		delay -= rand.N(random + 1)
	}
	return delay
}

// Reset makes the next delay the first one again. Callers do so after a success.
func (b *Backoff) Reset() { b.next = 0 }

// Wait blocks until the next attempt is due. It returns ctx.Err() if ctx ends first.
func (b *Backoff) Wait(ctx context.Context) error { return Sleep(ctx, b.Next()) }

// Sleep blocks for d. It returns ctx.Err() if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}
