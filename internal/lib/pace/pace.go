// Package pace limits background work to what the processors can do without delaying other work.
//
// Work that waits for its turn is usually merged with later work, so a slower pace also means less work in all.
package pace

import (
	"context"
	"runtime"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

const (
	// interval is the time for which work is admitted at once.
	interval = 10 * time.Millisecond
	// After each interval, the rate is multiplied by one of these.
	faster, slower = 1.25, 0.7
	// restartAfter is the idle time after which the last rate says nothing about the load any more.
	restartAfter = 250 * time.Millisecond
	// shortBurst is how long the rate stays at Start or above. Slowing a short burst down saves no work.
	shortBurst = 500 * time.Millisecond
)

// Config configures a Limiter. Rates are in units of work per second.
type Config struct {
	// The rate is Start after an idle time, and then adapts between Min and Max.
	Min, Start, Max float64
	// Tolerance is how long a goroutine may wait for a processor before the rate falls.
	Tolerance time.Duration
}

// Limiter paces the work of one goroutine. It measures the load by how late its own sleeps end.
type Limiter struct {
	cfg Config
	// sleep is replaced in tests.
	sleep func(ctx context.Context, until time.Time) error

	rate float64
	left float64   // the work that may still begin in this interval; negative after an excess
	end  time.Time // of this interval
	// shortUntil is when the present burst stops counting as short.
	shortUntil time.Time
}

// New returns a limiter.
func New(cfg Config) *Limiter { return &Limiter{cfg: cfg, sleep: sleep} }

// SetRange replaces Config.Min and Config.Max.
func (l *Limiter) SetRange(least, most float64) { l.cfg.Min, l.cfg.Max = least, max(least, most) }

// Wait blocks until work of a given size may begin. It returns an error only if ctx is done first.
func (l *Limiter) Wait(ctx context.Context, work int) error {
	if now := time.Now(); now.Sub(l.end) > restartAfter {
		l.rate, l.left, l.end, l.shortUntil = l.cfg.Start, 0, now, now.Add(shortBurst)
		l.nextInterval(now)
	}
	for l.left <= 0 {
		due := time.Now()
		if l.end.After(due) {
			due = l.end
		}
		if err := l.sleep(ctx, due); err != nil {
			return err
		}
		now, change := time.Now(), faster
		if now.Sub(due) > l.cfg.Tolerance {
			change = slower
		}
		least := l.cfg.Min
		if now.Before(l.shortUntil) {
			least = l.cfg.Start
		}
		l.rate = min(max(l.rate*change, least), l.cfg.Max)
		l.nextInterval(now)
	}
	l.left -= float64(work)
	return nil
}

// nextInterval begins an interval. The minimum rate also holds for the time since the last one has ended.
func (l *Limiter) nextInterval(now time.Time) {
	l.left += max(l.rate*interval.Seconds(), l.cfg.Min*(now.Sub(l.end)+interval).Seconds())
	l.end = now.Add(interval)
}

func sleep(ctx context.Context, until time.Time) error {
	err := backoff.Sleep(ctx, time.Until(until))
	runtime.Gosched() // a goroutine that a timer has woken runs before all others that wait
	return err
}
