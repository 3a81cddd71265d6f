package main

import (
	"context"
	"errors"
	"time"
)

const (
	// waitTimeout bounds each wait.
	waitTimeout = 5 * time.Minute
	// pollInterval is the delay between checks, and so the resolution of all figures.
	pollInterval = 100 * time.Millisecond
	// requestTimeout bounds a single request, in case a manager is down.
	requestTimeout = 2 * time.Second
)

var errTimeout = errors.New("timeout")

// until waits until a check returns true.
func until(ctx context.Context, is func(context.Context) (bool, error)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, waitTimeout, errTimeout)
	defer cancel()
	for {
		yes, err := is(ctx)
		if yes {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		case <-time.After(pollInterval):
		}
	}
}
