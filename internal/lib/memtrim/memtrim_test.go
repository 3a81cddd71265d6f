package memtrim

import "testing"

func TestIdleDetector_releasesOnceAfterEachBurst(t *testing.T) {
	const m = 1 << 20
	var r idleDetector
	for i, step := range []struct {
		allocated uint64
		due       bool
	}{
		{15 * m, false}, // the start
		{15*m + 1, true},
		{15*m + 2, false},
		{25 * m, false}, // many tasks
		{35 * m, false},
		{35*m + 9, true},
		{36 * m, false}, // heartbeats
	} {
		if due := r.shouldRelease(step.allocated); due != step.due {
			t.Errorf("step %d, after %d bytes: shouldRelease = %t", i+1, step.allocated, due)
		}
	}
	if allocated() == 0 {
		t.Error("allocated() = 0, want the bytes that this process has allocated")
	}
}
