package checkup

import (
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/ui/model"
)

// Status is what the doctor adds to the problems of a view.
type Status struct {
	// Pending is set until an examination has ended, and again if the last one is long ago.
	Pending  bool
	Failure  string        // why the last examination has failed; "" if it has not
	Failed   time.Time     // when it has
	Examined time.Time     // the end of the last one that has not failed; zero if there is none
	Interval time.Duration // between two examinations; zero if the user gets none

	Faults []finding.Finding // without those that the view has, too
	Advice []finding.Finding
	// Remedies has the lines of the remedy for each node that the view has as not ready, by name.
	Remedies  map[string][]string
	Unchecked int // number of findings
}

// result is what the examinations so far have found. It is immutable.
type result struct {
	examined, failed time.Time
	failure          string
	faults, advice   []finding.Finding
	unchecked        int
	down             map[string]bool // names of the nodes that were not ready
	calm             map[string]bool // see calmServices
}

// next returns the result after another examination. If that has failed, the former faults stay.
func (r result) next(found doctorreport.Report, err error, v *model.View, now time.Time) result {
	if err != nil {
		r.failure, r.failed = err.Error(), now
		return r
	}
	finding.KeepStarts(found.Findings, r.faults, now) // only the leader remembers them
	return result{
		examined: now, faults: forLater(found.Findings), advice: forLater(found.Notes), unchecked: len(found.Unchecked),
		down: downNodes(v), calm: calmServices(v),
	}
}

// forLater returns findings that are safe to show until the next examination. Only a status has the removal of data.
func forLater(found []finding.Finding) (all []finding.Finding) {
	for _, f := range found {
		all = append(all, f.ForLater())
	}
	return all
}

// updatedBy returns the result with the findings of a status, which is newer. current may be nil.
func (r result) updatedBy(current *swarmstatus.Status, v *model.View) result {
	if current == nil {
		return r
	}
	r.faults = merge(current.Faults, r.faults)
	r.advice = merge(current.Advice, r.advice)
	r.down = downNodes(v)
	r.calm = calmServices(v)
	return r
}

// checksWithoutProbes are the kinds of findings that a status has all of. For the others, an examination may find more.
var checksWithoutProbes = []finding.Check{
	finding.Node, finding.Quorum, finding.Replicas, finding.Volume, finding.Snapshot, finding.Notify, finding.Disk, finding.Log,
}

// merge returns the findings of a status, and those of an earlier examination that a status may lack.
func merge(current, examined []finding.Finding) []finding.Finding {
	all := slices.Clone(current)
	finding.KeepStarts(all, examined, time.Time{})
	listed := map[string]bool{}
	for _, f := range current {
		listed[f.Key()] = true
	}
	for _, f := range examined {
		if !listed[f.Key()] && !slices.Contains(checksWithoutProbes, f.Check) {
			all = append(all, f)
		}
	}
	return all
}

// calmServices returns the subjects of the services in which a view sees no problem. Only their record can show one.
func calmServices(v *model.View) map[string]bool {
	calm := map[string]bool{}
	for _, s := range v.Services {
		if s.Stopped {
			continue // a fault from before the stop has ended
		}
		isPaused := s.Update != nil && s.Update.Paused()
		calm[finding.OfService(s.Name)] = s.Problem == "" && s.Running+s.Finished >= s.Desired && !isPaused
	}
	return calm
}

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
		Advice: r.advice, Unchecked: r.unchecked, Remedies: map[string][]string{},
	}
	s.Pending = r.failure == "" && now.Sub(r.examined) > s.Interval+wantedTime+timeout
	down, calm := downNodes(v), calmServices(v)
	for _, f := range r.faults {
		switch {
		case f.Check == finding.Replicas && (!calm[f.Subject] || !r.calm[f.Subject]): // the view shows it, or its end
		case f.Check == finding.Node && down[f.Node]:
			s.Remedies[f.Node] = f.RemedyLines()
		case f.Check == finding.Node && r.down[f.Node]: // it is back, or removed
		case f.Check == finding.Quorum && (down[f.Node] || r.down[f.Node]):
		case f.Check == finding.Path && down[f.Peer]:
		default:
			s.Faults = append(s.Faults, f)
		}
	}
	return s
}
