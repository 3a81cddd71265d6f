package gcpace

import (
	"context"
	"runtime"
	"runtime/metrics"
	"sync"
	"testing"
	"time"
)

func TestPercentFor_letsSmallHeapsGrowMore(t *testing.T) {
	for mib, want := range map[uint64]int{0: 200, 2: 200, 6: 150, 12: 100, 4000: 100} {
		if got := percentFor(mib << 20); got != want {
			t.Errorf("GOGC for %d MiB = %d, want %d", mib, got, want)
		}
	}
}

func TestRun_followsTheHeapAndRestoresTheSetting(t *testing.T) {
	before := gogc()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var running sync.WaitGroup
	running.Go(func() { Run(ctx) })

	collectUntil(t, maxPercent)
	large := make([]byte, 64<<20)
	collectUntil(t, minPercent)
	runtime.KeepAlive(large)
	collectUntil(t, maxPercent)

	cancel()
	running.Wait()
	if got := gogc(); got != before {
		t.Errorf("GOGC after Run = %d, want %d", got, before)
	}
}

func collectUntil(t *testing.T, want uint64) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); gogc() != want; runtime.GC() {
		if time.Now().After(deadline) {
			t.Fatalf("GOGC = %d with %d live bytes, want %d", gogc(), liveBytes(), want)
		}
	}
}

func gogc() uint64 {
	sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
