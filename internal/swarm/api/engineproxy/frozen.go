package engineproxy

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// A frozen engine accepts connections and never responds. Clients of the swarm's commands also request
// /_ping, /version, /info and /distribution, so these must not wait for it. A busy engine may take long for
// some of them, but still answers pings.

const (
	// probeInterval is how long a request waits for the engine before each ping.
	probeInterval = 500 * time.Millisecond
	// probeTimeout is how long the engine may take for a ping before it counts as frozen.
	probeTimeout = 3 * time.Second
)

var errFrozen = errors.New("it does not respond")

// whileResponsive returns a context for requests that change nothing. It is canceled, with an *unavailableError
// as the cause, when the engine fails to answer a ping in time. The caller must call stop.
func (u *upstream) whileResponsive(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var probing sync.WaitGroup
	probing.Go(func() {
		for backoff.Sleep(ctx, probeInterval) == nil {
			if u.isFrozen(ctx) {
				cancel(&unavailableError{u.address, errFrozen})
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		probing.Wait()
	}
}

// isFrozen reports whether a ping times out.
func (u *upstream) isFrozen(ctx context.Context) bool {
	ctx, cancel := context.WithTimeoutCause(ctx, probeTimeout, errFrozen)
	defer cancel()
	ping, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://engine/_ping", http.NoBody)
	if err != nil {
		return false
	}
	resp, err := u.transport.RoundTrip(ping)
	if err != nil {
		return errors.Is(context.Cause(ctx), errFrozen)
	}
	defer resp.Body.Close()
	return false
}
