package kvstore_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/standalone/kvstore"
)

const ttl = 30 * time.Second

// lostAfter returns the time after which the lock is lost, at most an hour.
func lostAfter(t *testing.T, renew func(ctx context.Context, since time.Duration) error) time.Duration {
	t.Helper()
	var lost time.Duration
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		k := kvstore.NewRenewer(ttl, began, func(ctx context.Context) error { return renew(ctx, time.Since(began)) })
		defer k.Stop()
		select {
		case <-k.Lost():
		case <-time.After(time.Hour):
		}
		lost = time.Since(began)
	})
	return lost
}

func TestRenewer_keepsARenewedLock(t *testing.T) {
	calls := 0
	got := lostAfter(t, func(context.Context, time.Duration) error { calls++; return nil })
	if got != time.Hour {
		t.Errorf("the renewed lock was lost after %v", got)
	}
	if want := int(time.Hour / (ttl / 3)); calls < want-1 || calls > want+1 {
		t.Errorf("%d renewals, want about %d", calls, want)
	}
}

func TestRenewer_losesTheLockAtOnceOnErrLost(t *testing.T) {
	if got := lostAfter(t, func(context.Context, time.Duration) error { return kvstore.ErrLost }); got != ttl/3 {
		t.Errorf("the lock was lost after %v, want %v", got, ttl/3)
	}
}

func TestRenewer_losesTheLockAfterTheTTLIfRenewalsFail(t *testing.T) {
	calls := 0
	got := lostAfter(t, func(context.Context, time.Duration) error { calls++; return errors.New("refused") })
	if got != ttl {
		t.Errorf("the lock was lost after %v, want %v", got, ttl)
	}
	if calls < 5 {
		t.Errorf("only %d tries", calls)
	}
}

func TestRenewer_losesTheLockAfterTheTTLIfRenewalsHang(t *testing.T) {
	got := lostAfter(t, func(ctx context.Context, _ time.Duration) error { <-ctx.Done(); return ctx.Err() })
	if got != ttl {
		t.Errorf("the lock was lost after %v, want %v", got, ttl)
	}
}

func TestRenewer_countsFromSendingARenewalNotFromItsResponse(t *testing.T) {
	got := lostAfter(t, func(ctx context.Context, since time.Duration) error {
		if since > ttl/3 {
			return errors.New("refused")
		}
		time.Sleep(5 * time.Second) // response delay
		return nil
	})
	if want := ttl/3 + ttl; got != want {
		t.Errorf("lost after %v, want %v", got, want)
	}
}

func TestRenewer_survivesTemporaryFailures(t *testing.T) {
	got := lostAfter(t, func(_ context.Context, since time.Duration) error {
		if since < ttl*2/3 {
			return errors.New("refused")
		}
		return nil
	})
	if got != time.Hour {
		t.Errorf("the lock was lost after %v in spite of successful renewals", got)
	}
}

func TestRenewer_startsLostIfTheResponseCameTooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 2000 { // a renewal is due too, and seldom finishes before the expiry is handled
			k := kvstore.NewRenewer(ttl, time.Now().Add(-2*ttl), func(context.Context) error { return nil })
			synctest.Wait()
			select {
			case <-k.Lost():
			default:
				t.Error("the lock isn't lost although it had expired before the start")
			}
			k.Stop()
		}
	})
}

func TestRenewer_checksTheClockInLost(t *testing.T) {
	// Simulates a suspended process: no other goroutine has run yet.
	waiting := make(chan struct{})
	k := kvstore.NewRenewer(ttl, time.Now().Add(-2*ttl), func(ctx context.Context) error { <-waiting; return nil })
	select {
	case <-k.Lost():
	default:
		t.Error("Lost is still open after the lock has expired")
	}
	close(waiting)
	k.Stop()
}
