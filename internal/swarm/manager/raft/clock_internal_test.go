package raft

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/lib/wake"
)

func TestRunClock_slowsDownByTheWaitForAProcessor(t *testing.T) {
	for wait, want := range map[time.Duration]int{0: 100, 1950 * time.Millisecond: 12} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10050*time.Millisecond)
			defer cancel()
			ticks, got := wake.New(), 0
			go runClock(ctx, 100*time.Millisecond, func() { time.Sleep(wait) }, ticks)
			for ctx.Err() == nil {
				select {
				case <-ticks:
					got++
				case <-ctx.Done():
				}
			}
			if got != want {
				t.Errorf("with waits of %v, there were %d ticks, want %d", wait, got, want)
			}
			time.Sleep(time.Minute) // until the clock has stopped
		})
	}
}

func TestDiskTicks_growWithTheSwarm(t *testing.T) {
	for nodes, want := range map[int]uint64{399: 30, 400: 60, 800: 90, 10_000: 90} {
		if got := (&core{election: 10, nodes: nodes}).diskTicks(); got != want {
			t.Errorf("with %d nodes, a write may take %d ticks, want %d", nodes, got, want)
		}
	}
}
