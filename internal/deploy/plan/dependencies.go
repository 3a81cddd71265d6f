package plan

import (
	"cmp"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// No task sees skeplabel.DependsOnLabel. So a service is compared without it, and then gets it whatever its action is.

// keepDependencies gives the planned spec the stored label, for the comparison.
func (s *Service) keepDependencies() {
	if s.Old != nil {
		SetDependsOn(&s.Spec, s.Old.Spec.Labels[skeplabel.DependsOnLabel])
	}
}

// planDependencies gives the planned spec the wanted label.
func (p *planner) planDependencies(s *Service, wanted string) {
	stored := s.Spec.Labels[skeplabel.DependsOnLabel]
	if stored == wanted || s.Action == Keep && !p.mayRelabel(s.Old) {
		return
	}
	SetDependsOn(&s.Spec, wanted)
	switch s.Action {
	case Create:
	case Keep:
		s.RecordsDependencies = true
	default:
		s.Fields = append(s.Fields, Field{Path: "DependsOn", From: stored, To: wanted})
	}
}

// mayRelabel reports whether the user may change a service, and no update is in progress that would forget its way back.
func (p *planner) mayRelabel(s *swarm.Service) bool {
	state := cmp.Or(s.UpdateStatus, &swarm.UpdateStatus{}).State
	if state == swarm.UpdateStateUpdating || state == swarm.UpdateStateRollbackStarted {
		return false
	}
	return p.have.User.IsAdmin() || p.checkSpec(s.Spec, p.facts()) == nil
}

// isChanged reports whether the plan changes a service. The first record of its dependencies is no change: the files
// may have had them all along.
func (s *Service) isChanged() bool {
	return s.Action != Keep || s.RecordsDependencies && s.Old.Spec.Labels[skeplabel.DependsOnLabel] != ""
}

// recordText describes a plan with RecordsDependencies.
func (s *Service) recordText() string {
	names := cmp.Or(s.Spec.Labels[skeplabel.DependsOnLabel], "nothing")
	return "only records that it depends on " + words.List(strings.Split(names, ","))
}

// SetDependsOn sets skeplabel.DependsOnLabel, or removes it if names is empty.
func SetDependsOn(spec *swarm.ServiceSpec, names string) {
	spec.Labels[skeplabel.DependsOnLabel] = names
	if names == "" {
		delete(spec.Labels, skeplabel.DependsOnLabel)
	}
}
