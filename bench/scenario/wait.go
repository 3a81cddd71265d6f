package scenario

import (
	"context"
	"errors"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// ErrTimeout is returned when a wait has reached its limit.
var ErrTimeout = errors.New("timeout")

// Retry calls try every 100 ms until it succeeds, for up to five minutes.
func Retry(ctx context.Context, try func(context.Context) error) error {
	return Poll(ctx, 100*time.Millisecond, 5*time.Minute, try)
}

// Poll calls try until it succeeds, or limit has passed. The pause between calls is the resolution of a measured wait.
func Poll(ctx context.Context, pause, limit time.Duration, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, ErrTimeout)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		if backoff.Sleep(ctx, pause) != nil {
			return errors.Join(context.Cause(ctx), err)
		}
	}
}
