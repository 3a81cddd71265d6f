package pages

import (
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/ui/checkup"
)

// diagnosis is what skep doctor adds to the overview.
type diagnosis struct {
	*checkup.Status
	Listed, ListedAdvice []finding.Finding
	More, MoreAdvice     int // findings that are not listed
	Hidden               int // faults that only admins may see
	Every                string
}

// addDiagnosis adds the findings of skep doctor to the problems of the overview.
func (h *handler) addDiagnosis(p *page) {
	o, ok := p.Data.(overview)
	if !ok {
		return
	}
	if h.options.Doctor != nil {
		p.outdated = h.options.Doctor.Changed()
	}
	current := p.Status.Current()
	s := h.options.Doctor.Status(p.View, current)
	if s == nil {
		return
	}
	d := &diagnosis{Status: s, Every: age(s.Interval)}
	d.Listed, d.More = firstFindings(s.Faults)
	d.ListedAdvice, d.MoreAdvice = firstFindings(s.Advice)
	o.Count += len(s.Faults)
	if s.Failure != "" {
		o.Count++
	}
	if current != nil {
		d.Hidden = current.HiddenFaults
		o.Count = max(o.Count, len(current.Outages)) // the view may lag behind
	}
	p.Doctor = d
	p.Data = o
}

// firstFindings returns the findings that the overview lists, and the number of the others.
func firstFindings(all []finding.Finding) (listed []finding.Finding, more int) {
	listed = all[:min(len(all), manyProblems)]
	return listed, len(all) - len(listed)
}
