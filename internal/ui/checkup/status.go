package checkup

import (
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/skep/skep/internal/swarm/api/doctor"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/ui/model"
)

// Status is what the doctor adds to the problems of a view.
type Status struct {
	// Pending is set until an examination has ended, and again if the last one is long ago.
	Pending  bool
	Failure  string    // why the last examination has failed; "" if it has not
	Failed   time.Time // when it has
	Examined time.Time // the end of the last one that has not failed; zero if there is none
	Interval time.Duration

	Faults []Fault // without those that the view has, too
	// Remedies are for nodes that the view has as not ready, by name.
	Remedies          map[string]string
	Advice, Unchecked int // numbers of findings
}

// Fault is a finding with its age.
type Fault struct {
	finding.Finding
	Since time.Time // of the first examination in a row that has found it
}

// result is what the examinations so far have found. It is immutable.
type result struct {
	examined, failed  time.Time
	failure           string
	faults            []Fault
	advice, unchecked int
	down              map[string]bool // names of the nodes that were not ready
}

// next returns the result after another examination. If that has failed, the former faults stay.
func (r result) next(found doctor.Report, err error, v *model.View, now time.Time) result {
	if err != nil {
		r.failure, r.failed = err.Error(), now
		return r
	}
	since := map[finding.Finding]time.Time{}
	for _, f := range r.faults {
		since[identity(f.Finding)] = f.Since
	}
	out := result{examined: now, down: downNodes(v)}
	for _, f := range found.Findings {
		first, known := since[identity(f)]
		if !known {
			first = now
		}
		out.faults = append(out.faults, Fault{f, first})
	}
	out.advice, out.unchecked = len(slices.DeleteFunc(found.Notes, isAboutReplicas)), len(found.Unchecked)
	return out
}

// identity returns a finding without what differs between examinations: figures, and the error after a colon.
func identity(f finding.Finding) finding.Finding {
	cause, _, _ := strings.Cut(f.Cause, ": ")
	f.Cause, f.Remedy = strings.Join(strings.FieldsFunc(cause, unicode.IsDigit), ""), ""
	return f
}

// isAboutReplicas reports whether a finding is about the tasks of a service. Views have that, and are newer.
func isAboutReplicas(f finding.Finding) bool { return f.Check == finding.Replicas }

func downNodes(v *model.View) map[string]bool {
	down := map[string]bool{}
	for _, n := range v.Nodes {
		if n.Health() != model.Healthy {
			down[n.Name] = true
		}
	}
	return down
}

func (r result) statusFor(v *model.View, now time.Time) *Status {
	s := &Status{
		Failure: r.failure, Failed: r.failed, Examined: r.examined, Interval: intervalOf(v),
		Advice: r.advice, Unchecked: r.unchecked, Remedies: map[string]string{},
	}
	s.Pending = r.failure == "" && now.Sub(r.examined) > s.Interval+wantedTime+timeout
	down := downNodes(v)
	for _, f := range r.faults {
		switch {
		case isAboutReplicas(f.Finding):
		case f.Check == finding.Node && down[f.Node]:
			s.Remedies[f.Node] = f.Remedy
		case f.Check == finding.Node && r.down[f.Node]: // it is back, or removed
		case f.Check == finding.Volume && r.down[f.Node] && !down[f.Node]:
		case f.Check == finding.Quorum && (down[f.Node] || r.down[f.Node]):
		case f.Check == finding.Path && down[f.Peer]:
		default:
			s.Faults = append(s.Faults, f)
		}
	}
	return s
}
