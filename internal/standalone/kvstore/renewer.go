package kvstore

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// ErrLost is returned by a renewal if the store reports that the lock is no longer held. All other
// errors count as temporary.
var ErrLost = errors.New("the lock is lost")

// Renewer renews a lock and tracks when it counts as lost, according to the rules of [Lock.Lost].
type Renewer struct {
	ttl   time.Duration
	renew func(context.Context) error

	cancel context.CancelFunc
	lost   chan struct{}
	done   chan struct{} // closed when all goroutines have ended

	sent     time.Time     // as passed to NewRenewer
	validFor atomic.Int64  // nanoseconds after sent for which the lock is held
	closed   chan struct{} // always closed
}

// NewRenewer keeps a lock alive that was requested at the time sent. It calls renew sequentially: a
// third of ttl after the last successful renewal was sent, and earlier after a failure. The context
// of renew times out after a third of ttl, and renew must then return.
//
// The caller must call Stop, even after the lock is lost.
func NewRenewer(ttl time.Duration, sent time.Time, renew func(context.Context) error) *Renewer {
	ctx, cancel := context.WithCancel(context.Background())
	k := &Renewer{ttl: ttl, renew: renew, cancel: cancel, lost: make(chan struct{}), done: make(chan struct{}), sent: sent, closed: make(chan struct{})}
	k.validFor.Store(int64(ttl))
	close(k.closed)
	go k.run(ctx, sent)
	return k
}

// Lost returns a channel that is closed when another client may hold the lock, and by Stop. It also
// checks the clock: when a suspended process continues, callers may run before the goroutine that
// closes the channel.
func (k *Renewer) Lost() <-chan struct{} {
	if k.expired() {
		return k.closed
	}
	return k.lost
}

func (k *Renewer) expired() bool { return time.Since(k.sent) >= time.Duration(k.validFor.Load()) }

// Stop ends the renewals, closes Lost, and waits for all goroutines. Release the lock after Stop,
// not before: everything that depends on Lost being open must have stopped before another client
// gets the lock.
func (k *Renewer) Stop() {
	k.cancel()
	<-k.done
}

func (k *Renewer) run(ctx context.Context, sent time.Time) {
	defer close(k.done)
	var renewing sync.WaitGroup
	defer renewing.Wait()
	defer k.cancel()
	defer close(k.lost) // deferred last, so it runs first: a renewal may take time to return

	end := time.NewTimer(time.Until(sent.Add(k.ttl)))
	defer end.Stop()
	next := time.NewTimer(time.Until(sent.Add(k.ttl / 3)))
	defer next.Stop()
	results := make(chan error, 1)
	for {
		select {
		case <-ctx.Done():
			return
		case <-end.C:
			return
		case <-next.C:
			sent = time.Now()
			renewing.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, k.ttl/3)
				defer cancel()
				results <- k.renew(ctx)
			})
		case err := <-results:
			switch {
			case errors.Is(err, ErrLost), k.expired(): // a late renewal must not bring a lost lock back
				return
			case err != nil:
				next.Reset(k.ttl / 20)
			default:
				k.validFor.Store(int64(sent.Sub(k.sent) + k.ttl))
				end.Reset(time.Until(sent.Add(k.ttl)))
				next.Reset(time.Until(sent.Add(k.ttl / 3)))
			}
		}
	}
}
