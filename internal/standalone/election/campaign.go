package election

import (
	"context"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/standalone/kvstore"
)

const (
	// backoffMin and backoffMax bound the delay between attempts to lock when the store fails. They
	// are short, because a cluster without a primary accepts no writes.
	backoffMin = 100 * time.Millisecond
	backoffMax = 2 * time.Second
	// releaseTimeout bounds the release of the lock at shutdown. If it fails, the lock expires after
	// its TTL.
	releaseTimeout = 3 * time.Second
)

// campaign tries to become primary until ctx is done, and again after each loss.
func (e *Election) campaign(ctx context.Context) {
	pause := backoff.Backoff{Min: backoffMin, Max: backoffMax, Jitter: 0.5}
	logged := false // log each outage once
	for ctx.Err() == nil {
		lock, err := e.cfg.Store.Lock(ctx, kvstore.Pair{Key: e.key, Value: e.cfg.Advertise}, e.cfg.TTL)
		switch {
		case err != nil && ctx.Err() == nil:
			if !logged {
				logged = true
				e.cfg.Logger.Error("Leader Election: cannot get the lock; retrying", "key", e.key, "err", err)
			}
			_ = pause.Wait(ctx)
		case err == nil:
			e.holdTerm(ctx, lock)
			// A lock that is lost as soon as it is acquired must not cause a busy loop.
			logged = false
			pause.Reset()
			_ = pause.Wait(ctx)
		}
	}
}

// holdTerm makes this manager primary until the lock is lost or ctx is done, then releases the lock.
func (e *Election) holdTerm(ctx context.Context, lock kvstore.Lock) {
	termCtx, end := context.WithCancelCause(ctx)
	defer end(nil)
	t := &term{lock: lock, ctx: termCtx, cancel: end}
	if e.waitBeforeTerm(ctx, lock) {
		e.update(func() bool { e.term, e.leader = t, e.cfg.Advertise; return true })
		e.cfg.Logger.Info("Leader Election: Cluster leadership acquired", "address", e.cfg.Advertise)
		select {
		case <-lock.Lost():
			end(errLockLost)
		case <-termCtx.Done():
		}
		// The term's context is cancelled before another manager can get the lock.
		e.update(func() bool { e.term, e.leader = nil, ""; return true })
		e.cfg.Logger.Info("Leader Election: Cluster leadership lost", "address", e.cfg.Advertise, "reason", context.Cause(termCtx))
	}
	release, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	if err := lock.Release(release); err != nil {
		e.cfg.Logger.Warn("Leader Election: cannot release the lock; it expires after its TTL", "ttl", e.cfg.TTL, "err", err)
	}
	// Our own address was cleared; read the new leader at once.
	e.recheck.Notify()
}

// waitBeforeTerm waits for cfg.Settle. It returns false if the lock was lost or ctx is done
// meanwhile.
func (e *Election) waitBeforeTerm(ctx context.Context, lock kvstore.Lock) bool {
	timer := time.NewTimer(e.cfg.Settle) // fires at once if Settle is not positive
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-lock.Lost():
		return false
	case <-timer.C:
		return true
	}
}
