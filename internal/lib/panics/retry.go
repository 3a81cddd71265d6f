package panics

import (
	"context"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// Try is like Contain. But during the pause after a panic, it returns that Failure again instead of calling do.
func Try(ctx context.Context, w Work, do func(context.Context) error) error {
	if failure := catcherOf(ctx).paused(w); failure != nil {
		return failure
	}
	return Contain(ctx, w, do)
}

// Retry calls do until it returns without a panic, and returns its error. If ctx ends during a pause, it returns the Failure.
func Retry(ctx context.Context, w Work, do func(context.Context) error) error {
	for {
		failure, err := contain(ctx, &w, do)
		if failure == nil {
			return err
		}
		if backoff.Sleep(ctx, time.Until(failure.RetryAt)) != nil {
			return failure
		}
	}
}

// Loop is Retry for a whole loop without a result.
func Loop(ctx context.Context, name string, run func(context.Context)) {
	LoopFor(ctx, name, "", run)
}

// LoopFor is Retry for the work on one object without a result.
func LoopFor(ctx context.Context, name, object string, run func(context.Context)) {
	_ = Retry(ctx, Work{name, object}, func(ctx context.Context) error { // an error means only that ctx has ended
		run(ctx)
		return nil
	})
}

// Run is Contain for work without a result, such as the answer to one packet.
func Run(ctx context.Context, name, object string, do func(context.Context)) {
	_ = Contain(ctx, Work{name, object}, func(ctx context.Context) error { // the failure is logged
		do(ctx)
		return nil
	})
}
