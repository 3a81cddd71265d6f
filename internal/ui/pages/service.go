package pages

import (
	"cmp"
	"slices"
	"time"

	"github.com/skep/skep/internal/ui/model"
)

// service is the page of a service.
type service struct {
	*model.Service
	Problem  problem
	Troubles []trouble
	Timeline *timeline
	Tasks    table[*model.Task]
	Uses     []use
}

// trouble is a reason why some tasks of a service do not run.
type trouble struct {
	reason
	State state
	Tasks int
	Nodes []string // the first few
	Last  *model.Task
}

// use is a kind of objects that a service uses.
type use struct {
	Name  string
	Names []string
}

func serviceOf(s *model.Service, q query, now time.Time) service {
	out := service{Service: s, Troubles: troublesOf(s, now), Timeline: timelineOf(s, now)}
	out.Problem, _ = problemOf(s)
	out.Tasks = tableOf(s.Tasks, q, taskText)
	for _, u := range []use{{"Ports", s.Ports}, {"Networks", s.Networks}, {"Secrets", s.Secrets}, {"Configs", s.Configs}} {
		if len(u.Names) > 0 {
			out.Uses = append(out.Uses, u)
		}
	}
	return out
}

// troublesOf groups the tasks that wait or have failed lately by reason. Failures come first, then the
// most frequent reasons.
func troublesOf(s *model.Service, now time.Time) []trouble {
	if s.Stopped {
		return nil
	}
	groups := make(map[reason]*trouble)
	for _, t := range s.Tasks {
		waits := t.Active() && !t.Running()
		failed := t.Failed() && (t.Wanted() || recently(t.Since, now))
		if !waits && !failed {
			continue
		}
		r := why(t)
		g := groups[r]
		if g == nil {
			g = &trouble{reason: r, State: taskState(t), Last: t}
			groups[r] = g
		}
		g.Tasks++
		if t.Since.After(g.Last.Since) {
			g.Last = t
		}
		if t.Node != nil && len(g.Nodes) < 5 && !slices.Contains(g.Nodes, t.Node.Name) {
			g.Nodes = append(g.Nodes, t.Node.Name)
		}
	}
	var all []trouble
	for _, g := range groups {
		all = append(all, *g)
	}
	slices.SortFunc(all, func(a, b trouble) int {
		return cmp.Or(cmp.Compare(b.State.Health, a.State.Health),
			cmp.Compare(b.Tasks, a.Tasks), cmp.Compare(a.Message, b.Message))
	})
	return all
}
