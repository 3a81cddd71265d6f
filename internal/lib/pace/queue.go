package pace

import "context"

// Queue paces the work of many goroutines, in the order of their arrival. A nil Queue lets all begin at once.
type Queue struct {
	turn    chan struct{} // is full during a goroutine's turn, and guards limiter
	limiter *Limiter
}

// NewQueue returns a queue. The rates of cfg are calls of Wait per second.
func NewQueue(cfg Config) *Queue { return &Queue{turn: make(chan struct{}, 1), limiter: New(cfg)} }

// Wait blocks until the caller's work may begin. It returns an error only if ctx is done first.
func (q *Queue) Wait(ctx context.Context) error {
	if q == nil {
		return nil
	}
	select {
	case q.turn <- struct{}{}:
		defer func() { <-q.turn }()
		return q.limiter.Wait(ctx, 1)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
