// Package fanout sends requests to many engines at a time, and combines their responses and errors.
package fanout

import (
	"context"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/panics"
)

const (
	// AnswerTimeout is how long each engine may take to respond to a request that is sent to
	// many engines. Engines that time out are left out of the response, and named in it
	// where its format allows that.
	AnswerTimeout = 10 * time.Second
	// maxParallelCalls is the maximum number of engines that Ask calls concurrently.
	maxParallelCalls = 64
)

// Reply is the result of a call to one of several engines.
type Reply[T any] struct {
	From  *engine.Engine
	Value T
	Err   error
}

// Ask runs a call for each engine in parallel and returns the results in the order of
// the engines. Each call is canceled after timeout; zero means that only ctx limits it.
func Ask[T any](ctx context.Context, from []*engine.Engine, timeout time.Duration, call func(context.Context, *engine.Engine) (T, error)) []Reply[T] {
	replies := make([]Reply[T], len(from))
	slots := make(chan struct{}, maxParallelCalls)
	var wg panics.WaitGroup
	for i, e := range from {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			ctx := ctx
			if timeout > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, timeout)
				defer cancel()
			}
			value, err := call(ctx, e)
			replies[i] = Reply[T]{e, value, err}
		})
	}
	wg.Wait()
	return replies
}
