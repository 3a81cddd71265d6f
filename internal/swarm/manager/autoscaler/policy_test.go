package autoscaler

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestDecide(t *testing.T) {
	p := &skeplabel.ScalingPolicy{Min: 2, Max: 10, CPU: 0.7}
	var h history
	now := time.Unix(1e9, 0)
	for i, step := range []struct {
		minutes  int // with this recommendation, once each minute
		replicas uint64
		right    uint64
		want     uint64 // at the end
	}{
		{0, 3, 3, 3},
		{0, 3, 4, 4},
		{0, 8, 16, 10}, // at most the maximum
		{4, 10, 5, 10},
		{1, 10, 1, 5}, // 5 were right all the time since the peak
		{4, 5, 1, 2},  // at least the minimum
		{0, 1, 1, 2},
	} {
		got := uint64(0)
		for minute := range step.minutes + 1 {
			if minute > 0 {
				now = now.Add(time.Minute)
			}
			got = h.decide(p, now, step.replicas, step.right)
		}
		if got != step.want {
			t.Errorf("step %d, %+v: got %d replicas", i, step, got)
		}
	}
}

func TestCPUsOf_prefersTheLimitToTheReservation(t *testing.T) {
	for want, r := range map[float64]*swarmv1.ResourceRequirements{
		2:   {Limits: &swarmv1.Resources{NanoCpus: 2e9}, Reservations: &swarmv1.Resources{NanoCpus: 5e8}},
		0.5: {Reservations: &swarmv1.Resources{NanoCpus: 5e8}},
		1:   nil,
	} {
		if got := cpusOf(&swarmv1.TaskSpec{Resources: r}); got != want {
			t.Errorf("%v: got %g, want %g", r, got, want)
		}
	}
}
