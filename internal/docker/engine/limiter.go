package engine

import (
	"context"
	"time"

	"github.com/skep/skep/internal/lib/pace"
)

// NewTurns returns the value for Config.Turns. A manager that is short of processor time follows its engines more
// slowly. Otherwise its requests would time out, and it would add handshakes and inventories to its load, until
// Raft and the heartbeats of nodes time out too.
func NewTurns() *pace.Queue {
	return pace.NewQueue(pace.Config{Min: 25, Start: 1000, Max: 10_000, Tolerance: 10 * time.Millisecond})
}

// Limiter limits the number of concurrent operations over all engines that share it, so that a
// starting manager does not overload its network. A nil Limiter has no limit.
type Limiter chan struct{}

// NewLimiter returns a limiter that allows n concurrent operations.
func NewLimiter(n int) Limiter { return make(Limiter, n) }

// Acquire blocks until a slot is free or ctx is done.
func (l Limiter) Acquire(ctx context.Context) error {
	if l == nil {
		return nil
	}
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Release frees a slot.
func (l Limiter) Release() {
	if l != nil {
		<-l
	}
}
