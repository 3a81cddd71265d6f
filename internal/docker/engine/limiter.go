package engine

import "context"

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
