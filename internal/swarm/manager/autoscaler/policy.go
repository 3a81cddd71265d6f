package autoscaler

import (
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// cpusOf returns how many processors each task may use: its limit, its reservation, or one.
func cpusOf(spec *swarmv1.TaskSpec) float64 {
	for _, r := range []*swarmv1.Resources{spec.GetResources().GetLimits(), spec.GetResources().GetReservations()} {
		if r.GetNanoCpus() > 0 {
			return float64(r.GetNanoCpus()) / 1e9
		}
	}
	return 1
}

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

// decide returns how many replicas a service gets, from its present number and the one that is right now. The
// number falls only to what was right for the whole time of fewerAfter.
func (h *history) decide(p *skeplabel.ScalingPolicy, now time.Time, replicas, want uint64) uint64 {
	if len(h.right) == 0 || now.Sub(h.right[len(h.right)-1].at) > maxGap {
		h.since = now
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
