package leaderstate_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/swarm/manager/leaderstate"
)

func TestWait_blocksForAShortTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var seat leaderstate.Value[string]
		began := time.Now()
		if got := seat.Wait(t.Context()); got != nil || time.Since(began) != 3*time.Second {
			t.Errorf("Wait without a value: got %v after %s, want nil after 3s", got, time.Since(began))
		}
		first := "first"
		time.AfterFunc(time.Second, func() { seat.Set(&first) })
		if got := seat.Wait(t.Context()); got != &first {
			t.Errorf("soon: %v", got)
		}
		if got := seat.Wait(t.Context()); got != &first {
			t.Errorf("now: %v", got)
		}
		seat.Set(nil)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if got := seat.Wait(ctx); got != nil {
			t.Errorf("Wait with a canceled context: got %v, want nil", got)
		}
	})
}
