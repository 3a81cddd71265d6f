package skeplabel

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// ScalingPolicy is the value of Autoscale: the range of a service's replicas, and their target use.
type ScalingPolicy struct {
	Min, Max uint64
	// CPU and Memory are the wanted use, as a share of what each task may use; 0 if it does not matter.
	CPU, Memory float64
}

// Clamp returns the number of replicas that the policy allows and that is nearest to n.
func (p *ScalingPolicy) Clamp(n uint64) uint64 { return min(max(n, p.Min), p.Max) }

// AutoscaleOf returns the scaling policy of a service, or nil if it has none.
func AutoscaleOf(spec *swarmv1.ServiceSpec) *ScalingPolicy {
	if spec.GetReplicated() == nil {
		return nil
	}
	return valueOf(spec.GetAnnotations(), Autoscale, parseAutoscale)
}

// KeepReplicas returns the spec that replaces old in an update or rollback. If both have a scaling policy, it has
// the replicas of old. They are always within its own policy. old is nil for a new service.
func KeepReplicas(spec, old *swarmv1.ServiceSpec) *swarmv1.ServiceSpec {
	p := AutoscaleOf(spec)
	if p == nil {
		return spec
	}
	if AutoscaleOf(old) == nil {
		old = spec
	}
	return WithReplicas(spec, p.Clamp(old.GetReplicated().GetReplicas()))
}

// WithReplicas returns a spec with n replicas. It does not modify its argument.
func WithReplicas(spec *swarmv1.ServiceSpec, n uint64) *swarmv1.ServiceSpec {
	if spec.GetReplicated().GetReplicas() == n {
		return spec
	}
	spec = swarmv1.Shallow(spec)
	spec.Mode = &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: n}}
	return spec
}

// parseAutoscale parses a value such as "2-10 cpu=70%".
func parseAutoscale(text string) (*ScalingPolicy, error) {
	p := &ScalingPolicy{}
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
				return nil, fmt.Errorf("%q: want the fewest and the most replicas first, such as 2-10", word)
			}
		case name == "cpu" && p.CPU == 0:
			p.CPU, err = share(value)
		case name == "memory" && p.Memory == 0:
			p.Memory, err = share(value)
		default:
			return nil, fmt.Errorf("%q: want cpu=70%% or memory=70%%, each once", word)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", word, err)
		}
	}
	if p.CPU == 0 && p.Memory == 0 {
		return nil, fmt.Errorf("%q: want the fewest and the most replicas, and their use, such as 2-10 cpu=70%%", text)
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

func checkAutoscale(p *ScalingPolicy, spec *swarmv1.ServiceSpec) error {
	switch {
	case spec.GetReplicated() == nil:
		return errors.New("only replicated services have a number of replicas")
	case p.Memory > 0 && MemoryBase(spec.GetTask()) == 0:
		return errors.New("memory= needs a memory limit or reservation, of which it is a share: --limit-memory")
	}
	return nil
}

// MemoryBase returns the bytes of which ScalingPolicy.Memory is a share: a task's limit, or else its reservation.
func MemoryBase(spec *swarmv1.TaskSpec) int64 {
	r := spec.GetResources()
	return cmp.Or(r.GetLimits().GetMemoryBytes(), r.GetReservations().GetMemoryBytes())
}
