package autoscaler

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Policy says how many replicas a service has, depending on their use. Users set it in the service label
// skep.autoscale.
type Policy struct {
	Min, Max uint64
	// CPU and Memory are the wanted use, as a share of what each task may use; 0 if it does not matter.
	CPU, Memory float64
}

// Parse parses the value of the label, such as "2-10 cpu=70%".
func Parse(text string) (*Policy, error) {
	p := &Policy{}
	refuse := func(format string, args ...any) (*Policy, error) {
		return nil, fmt.Errorf("label "+swarmv1.LabelAutoscale+": "+format, args...)
	}
	for i, word := range strings.Fields(text) {
		name, value, _ := strings.Cut(word, "=")
		var err error
		switch {
		case i == 0:
			least, most, ok := strings.Cut(word, "-")
			if p.Min, err = strconv.ParseUint(least, 10, 32); err == nil && ok {
				p.Max, err = strconv.ParseUint(most, 10, 32)
			}
			if err != nil || !ok || p.Min < 1 || p.Max < p.Min {
				return refuse("%q: want the fewest and the most replicas first, such as 2-10", word)
			}
		case name == "cpu" && p.CPU == 0:
			p.CPU, err = share(value)
		case name == "memory" && p.Memory == 0:
			p.Memory, err = share(value)
		default:
			return refuse("%q: want cpu=70%% or memory=70%%, each once", word)
		}
		if err != nil {
			return refuse("%s: %w", word, err)
		}
	}
	if p.CPU == 0 && p.Memory == 0 {
		return refuse("%q: want the fewest and the most replicas, and their use, such as 2-10 cpu=70%%", text)
	}
	return p, nil
}

func share(text string) (float64, error) {
	percent, err := strconv.ParseFloat(strings.TrimSuffix(text, "%"), 64)
	if err != nil || !(percent >= 1 && percent <= 100) {
		return 0, errors.New("want a percentage from 1% to 100%")
	}
	return percent / 100, nil
}

// Of returns the policy of a service; nil if it has none.
func Of(spec *swarmv1.ServiceSpec) *Policy {
	text, ok := spec.GetAnnotations().GetLabels()[swarmv1.LabelAutoscale]
	if !ok || spec.GetReplicated() == nil {
		return nil
	}
	p, _ := Parse(text) // it has been checked when it was set
	return p
}

// Check returns an error if a service has an invalid policy.
func Check(spec *swarmv1.ServiceSpec) error {
	text, ok := spec.GetAnnotations().GetLabels()[swarmv1.LabelAutoscale]
	if !ok {
		return nil
	}
	p, err := Parse(text)
	switch {
	case err != nil:
		return err
	case spec.GetReplicated() == nil:
		return errors.New("label " + swarmv1.LabelAutoscale + ": only replicated services have a number of replicas")
	case p.Memory > 0 && memoryOf(spec.GetTask()) == 0:
		return errors.New("label " + swarmv1.LabelAutoscale + ": memory= needs a memory limit or reservation, of which it is a share: --limit-memory")
	}
	return nil
}

// cpusOf returns how many processors each task may use: its limit, its reservation, or one.
func cpusOf(spec *swarmv1.TaskSpec) float64 {
	for _, r := range []*swarmv1.Resources{spec.GetResources().GetLimits(), spec.GetResources().GetReservations()} {
		if r.GetNanoCpus() > 0 {
			return float64(r.GetNanoCpus()) / 1e9
		}
	}
	return 1
}

func memoryOf(spec *swarmv1.TaskSpec) int64 {
	if limit := spec.GetResources().GetLimits().GetMemoryBytes(); limit > 0 {
		return limit
	}
	return spec.GetResources().GetReservations().GetMemoryBytes()
}

// Clamp returns the number of replicas that the policy allows and that is nearest to n.
func (p *Policy) Clamp(n uint64) uint64 { return min(max(n, p.Min), p.Max) }

const (
	// tolerance is the relative difference from the wanted use that changes nothing.
	tolerance = 0.1
	// fewerAfter is how long fewer replicas must have been enough before any is removed.
	fewerAfter = 5 * time.Minute
	// maxGap is how long there may be no measurement without beginning anew.
	maxGap = 2 * time.Minute
)

// history has the numbers of replicas that would have been right lately.
type history struct {
	since time.Time // when it began, without a gap
	right []recommendation
}

type recommendation struct {
	at       time.Time
	replicas uint64
}

// decide returns how many replicas a service gets, from its present number and the use of its tasks: 1 is
// the wanted use. The number at most doubles in one step. It falls only to what was right for the whole
// time of fewerAfter.
func (h *history) decide(p *Policy, now time.Time, replicas uint64, use float64) uint64 {
	if len(h.right) == 0 || now.Sub(h.right[len(h.right)-1].at) > maxGap {
		h.since = now
	}
	want := replicas
	if math.Abs(use-1) > tolerance {
		want = uint64(math.Ceil(float64(replicas) * min(use, 2)))
	}
	want = p.Clamp(want)
	kept := h.right[:0]
	for _, r := range h.right {
		if now.Sub(r.at) < fewerAfter {
			kept = append(kept, r)
		}
	}
	h.right = append(kept, recommendation{now, want})
	if want >= replicas {
		return want
	}
	if now.Sub(h.since) < fewerAfter {
		return p.Clamp(replicas)
	}
	for _, r := range h.right {
		want = max(want, r.replicas)
	}
	return min(want, p.Clamp(replicas))
}
