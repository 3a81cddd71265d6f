package labtest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// Eventually is like Poll, fails the test after an error, and returns how long the wait took. It also works while a
// test cleans up.
func Eventually(tb testing.TB, limit time.Duration, check func() error) time.Duration {
	tb.Helper()
	began := time.Now()
	if err := Poll(context.Background(), limit, check); err != nil {
		tb.Fatal(err)
	}
	return time.Since(began)
}

// Poll calls check until it returns nil, or limit has passed. The delay between calls grows up to a second, because
// many tests share the processors, and most checks start a program.
func Poll(ctx context.Context, limit time.Duration, check func() error) error {
	for began := time.Now(); ; {
		err := check()
		if err == nil {
			return nil
		}
		took := time.Since(began)
		if took > limit {
			return fmt.Errorf("not within %s: %w", limit, err)
		}
		if backoff.Sleep(ctx, min(max(took/10, 20*time.Millisecond), time.Second)) != nil {
			return errors.Join(context.Cause(ctx), err)
		}
	}
}
