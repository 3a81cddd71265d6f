package autoscaler

import (
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]Policy{
		"2-10 cpu=70%":        {Min: 2, Max: 10, CPU: 0.7},
		" 1-1  memory=80 ":    {Min: 1, Max: 1, Memory: 0.8},
		"2-4 memory=9% cpu=1": {Min: 2, Max: 4, CPU: 0.01, Memory: 0.09},
	} {
		if got, err := Parse(text); err != nil || *got != want {
			t.Errorf("%q: got %v, %v, want %v", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"":                     "want the fewest and the most replicas",
		"2-10":                 "and their use",
		"cpu=70%":              "want the fewest and the most replicas first",
		"10-2 cpu=70%":         "want the fewest",
		"0-2 cpu=70%":          "want the fewest",
		"2 cpu=70%":            "want the fewest",
		"2-10 cpu=0%":          "want a percentage",
		"2-10 cpu=170%":        "want a percentage",
		"2-10 cpu=NaN":         "want a percentage",
		"2-10 cpu=70% cpu=80%": "each once",
		"2-10 load=3":          "want cpu=70%",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || !strings.HasPrefix(err.Error(), "label skep.autoscale: ") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestCheck(t *testing.T) {
	spec := func(label string) *swarmv1.ServiceSpec {
		return &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Labels: map[string]string{swarmv1.LabelAutoscale: label}},
			Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{}}, Task: &swarmv1.TaskSpec{},
		}
	}
	if err := Check(spec("1-2 cpu=50%")); err != nil {
		t.Error(err)
	}
	limited := spec("1-2 memory=50%")
	if err := Check(limited); err == nil || !strings.Contains(err.Error(), "--limit-memory") {
		t.Errorf("a share of no limit: got %v", err)
	}
	limited.Task.Resources = &swarmv1.ResourceRequirements{Limits: &swarmv1.Resources{MemoryBytes: 1 << 20}}
	if err := Check(limited); err != nil {
		t.Error(err)
	}
	global := spec("1-2 cpu=50%")
	global.Mode = &swarmv1.ServiceSpec_Global{}
	if err := Check(global); err == nil || !strings.Contains(err.Error(), "only replicated services") {
		t.Errorf("a global service: got %v", err)
	}
}

func TestDecide(t *testing.T) {
	p := &Policy{Min: 2, Max: 10, CPU: 0.7}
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
