//go:build linux

package network

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/lib/wake"
)

func TestRunGrowth_waitsLongerWhileBackendsKeepComing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &DataPlane{grown: map[string]bool{}, growthWake: wake.New()}
		p.ctx, p.cancel = context.WithCancel(t.Context())
		defer p.cancel()
		go p.runGrowth(p.ctx)
		isDeferred := func() bool {
			synctest.Wait()
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.grown["red"]
		}
		var delays []time.Duration
		for _, pause := range []time.Duration{0, 0, 0, 0, 2 * time.Second} {
			time.Sleep(pause)
			p.mu.Lock()
			p.deferGrowth("red")
			p.mu.Unlock()
			began := time.Now()
			for isDeferred() {
				time.Sleep(time.Second)
			}
			delays = append(delays, time.Since(began))
		}
		want := []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 4 * time.Second, time.Second}
		if !slices.Equal(delays, want) {
			t.Errorf("containers got new backends after %v, want %v", delays, want)
		}
	})
}
