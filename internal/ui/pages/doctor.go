package pages

import (
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/ui/checkup"
)

// diagnosis is what skep doctor adds to the overview.
type diagnosis struct {
	*checkup.Status
	Listed []finding.Finding
	More   int // faults that are not listed
	Every  string
}

// addDiagnosis adds the findings of skep doctor to the problems of the overview.
func (h *handler) addDiagnosis(p *page) {
	o, ok := p.Data.(overview)
	if !ok || h.options.Doctor == nil {
		return
	}
	p.outdated = h.options.Doctor.Changed()
	s := h.options.Doctor.Status(p.View)
	if s == nil {
		return
	}
	listed := min(len(s.Faults), manyProblems)
	p.Doctor = &diagnosis{Status: s, Listed: s.Faults[:listed], More: len(s.Faults) - listed, Every: age(s.Interval)}
	o.Count += len(s.Faults)
	if s.Failure != "" {
		o.Count++
	}
	p.Data = o
}
