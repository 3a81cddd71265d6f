package pace

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func newLimiter() *Limiter {
	return New(Config{Min: 100, Start: 1000, Max: 10_000, Tolerance: 5 * time.Millisecond})
}

// admitted returns how much work begins within d.
func admitted(t *testing.T, l *Limiter, d time.Duration) (work int) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	for l.Wait(ctx, 1) == nil && ctx.Err() == nil {
		work++
	}
	return work
}

func TestLimiter_followsTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, late := newLimiter(), time.Duration(0)
		l.sleep = func(ctx context.Context, until time.Time) error { return sleep(ctx, until.Add(late)) }
		for _, step := range []struct {
			late time.Duration
			want int
		}{{0, 10_000}, {50 * time.Millisecond, 100}, {4 * time.Millisecond, 7100}} {
			late = step.late
			admitted(t, l, 2*time.Second)
			if got := admitted(t, l, time.Second); got < step.want*9/10 || got > step.want*11/10 {
				t.Errorf("with sleeps that end %v late, the rate is %d, want about %d", late, got, step.want)
			}
		}
	})
}

func TestLimiter_keepsANewMinimum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter()
		l.sleep = func(ctx context.Context, until time.Time) error { return sleep(ctx, until.Add(interval)) }
		admitted(t, l, 2*time.Second)
		l.SetRange(500, l.cfg.Max)
		if got := admitted(t, l, time.Second); got < 450 || got > 550 {
			t.Errorf("the rate is %d, want about 500", got)
		}
	})
}

func TestLimiter_doesNotSlowAShortBurstDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter()
		l.sleep = func(ctx context.Context, until time.Time) error { return sleep(ctx, until.Add(interval)) }
		if got := admitted(t, l, shortBurst-time.Millisecond); got != 250 {
			t.Errorf("%d units began, want 250: those of Start in every second interval", got)
		}
	})
}

func TestLimiter_savesNothingUpWhileIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter()
		admitted(t, l, time.Second)
		time.Sleep(time.Minute)
		if got := admitted(t, l, time.Millisecond); got != 10 {
			t.Errorf("%d units began at once, want 10", got)
		}
	})
}

func TestLimiter_admitsLargeWorkAndPausesAfterIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter()
		if err := l.Wait(t.Context(), 5000); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
		defer cancel()
		if err := l.Wait(ctx, 1); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a wait of more than 400 ms", err)
		}
	})
}
