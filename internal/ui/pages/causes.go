package pages

import (
	"cmp"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/ui/model"
)

// problemList orders problems by their causes.
type problemList struct {
	view     *model.View
	services serviceIndex
	rows     []*problem
	// rowOf has the row that shows a node or service, by ID. It is nil for a service without a problem.
	rowOf map[string]*problem
}

// problemsOf returns what is wrong. A problem is below those that it depends on: nodes come first, and a service
// follows the services that it starts after. If it only waits for one of them, it is a symptom in that row.
// Otherwise the worst come first.
func problemsOf(v *model.View) []*problem {
	l := problemList{view: v, services: indexServices(v), rows: nodeProblems(v.Nodes), rowOf: map[string]*problem{}}
	for _, n := range v.Nodes {
		if n.Health() != model.Healthy {
			own := slices.IndexFunc(l.rows, func(p *problem) bool { return p.ID == n.ID })
			l.rowOf[n.ID] = l.rows[max(0, own)] // many nodes share one row
		}
	}
	var troubled []*model.Service
	rank := map[*model.Service]int{}
	for _, s := range v.Services {
		if p, ok := problemOf(s); ok {
			troubled, rank[s] = append(troubled, s), severity(p.State)
			if p.LacksData {
				rank[s] = -1
			}
		}
	}
	slices.SortStableFunc(troubled, func(a, b *model.Service) int { return cmp.Compare(rank[a], rank[b]) })
	for _, s := range troubled {
		l.add(s)
	}
	return l.rows
}

// add lists the problem of a service once, and returns the row that shows it, or nil.
func (l *problemList) add(s *model.Service) *problem {
	if row, visited := l.rowOf[s.ID]; visited {
		return row
	}
	l.rowOf[s.ID] = nil // ends a cycle
	p, ok := problemOf(s)
	if !ok {
		return nil
	}
	cause := l.rowOf[l.awaitedNode(s, &p)]
	for _, name := range l.services.dependencies(s) {
		if other := l.services.find(name); other != nil {
			row := l.add(other)
			if row != nil && s.Cause.GetKind() == swarmv1.Cause_WAITS_FOR_SERVICE && l.services.awaits(s, other) {
				cause = row
			}
		}
	}
	switch {
	case cause == nil || p.Paused: // a paused update does not go on by itself
		l.rows, cause = append(l.rows, &p), &p
	case len(cause.Symptoms) < manyProblems:
		cause.Symptoms = append(cause.Symptoms, &p)
	default:
		cause.MoreSymptoms++
	}
	l.rowOf[s.ID] = cause
	return cause
}

// awaitedNode returns the ID of a node that is down with the data of a service, or with a task whose
// replacement does not run yet. It returns "" if there is none, or if the service fails by itself.
func (l *problemList) awaitedNode(s *model.Service, p *problem) string {
	if p.LacksData {
		for _, volume := range l.view.Volumes {
			status := volume.Status
			if status != nil && status.Current != nil && status.Current.Node.Down && slices.Contains(status.Services, s.Name) {
				return status.Current.Node.ID
			}
		}
		return ""
	}
	if s.Problem != "" && !s.Pending {
		return ""
	}
	for i, t := range s.Tasks {
		newer := s.Tasks[max(0, i-1)]
		awaitsReplacement := t.Slot > 0 && newer.Slot == t.Slot && newer.Active() && !newer.Running()
		if t.Lost() && (t.Wanted() || awaitsReplacement) {
			return t.Node.ID
		}
	}
	return ""
}

// serviceIndex has services by their names in lower case.
type serviceIndex map[string]*model.Service

func indexServices(v *model.View) serviceIndex {
	index := make(serviceIndex, len(v.Services))
	for _, s := range v.Services {
		index[strings.ToLower(s.Name)] = s
	}
	return index
}

func (index serviceIndex) find(name string) *model.Service { return index[strings.ToLower(name)] }

// dependencies returns the names of the services that s depends on. Some of them may not exist.
func (index serviceIndex) dependencies(s *model.Service) (names []string) {
	exists := func(name string) bool { return index.find(name) != nil }
	for _, d := range skeplabel.DependenciesOf(&swarmv1.Annotations{Labels: s.Labels}) {
		name, isFound := d.Find(s.Stack, exists)
		if isFound {
			name = index.find(name).Name
		}
		names = append(names, name)
	}
	return names
}

// awaits reports whether the tasks of s wait for a service.
func (index serviceIndex) awaits(s, other *model.Service) bool {
	exists := func(name string) bool { return index.find(name) != nil }
	return slices.ContainsFunc(skeplabel.DependenciesOf(&swarmv1.Annotations{Labels: s.Labels}), func(d skeplabel.Dependency) bool {
		name, _ := d.Find(s.Stack, exists)
		return d.Awaited && index.find(name) == other
	})
}
