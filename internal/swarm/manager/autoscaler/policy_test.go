package autoscaler

import (
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/skeplabel"
)

func TestDecide(t *testing.T) {
	p := &skeplabel.ScalingPolicy{Min: 2, Max: 10, CPU: 0.7}
	var h history
	now := time.Unix(1e9, 0)
	for i, step := range []struct {
		minutes  int // with this use, measured each minute
		replicas uint64
		use      float64
		want     uint64 // at the end
	}{
		{0, 3, 1, 3},
		{0, 3, 1.09, 3}, // within the tolerance
		{0, 3, 1.3, 4},
		{0, 4, 9, 8},  // at most twice as many
		{0, 8, 9, 10}, // at most the maximum
		{4, 10, 0.5, 10},
		{1, 10, 0.1, 5}, // 5 were right all the time since the peak
		{4, 5, 0.01, 2}, // at least the minimum
		{0, 1, 1, 2},
	} {
		got := uint64(0)
		for minute := range step.minutes + 1 {
			if minute > 0 {
				now = now.Add(time.Minute)
			}
			got = h.decide(p, now, step.replicas, step.use)
		}
		if got != step.want {
			t.Errorf("step %d: %d replicas with a use of %g: got %d, want %d", i, step.replicas, step.use, got, step.want)
		}
	}
}
