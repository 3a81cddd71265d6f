package definition

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/fit"
	"github.com/skep/skep/internal/ui/model"
)

const (
	// maxGroups is the most groups of nodes that a page shows.
	maxGroups = 12
	// maxNamed is the most nodes of a group that a page names, and maxLinked the most that it offers an action on.
	maxNamed  = 6
	maxLinked = 3
)

// Shortage is what the nodes lack for a task that waits.
type Shortage struct {
	Task    *model.Task
	Groups  []*NodeGroup // those that lack the least first
	Others  int          // number of nodes in further groups
	Problem string       // why the managers could not be asked
	// Constraints and Reservations are set if changing these settings of the service would remove a lack.
	Constraints, Reservations bool
}

// NodeGroup is nodes that lack the same.
type NodeGroup struct {
	Nodes []fit.Node // the first few
	More  int        // number of the others
	Lacks []fit.Lack // empty if the nodes can take the task by now
	// ToLabel and ToActivate are a few of the nodes, if that action would remove a lack.
	ToLabel, ToActivate []fit.Node
}

// WaitsForNode reports whether the scheduler has found no node for a task.
func WaitsForNode(t *model.Task) bool {
	cause := t.Cause.GetKind()
	return t.Wanted() && (cause == swarmv1.Cause_NO_SUITABLE_NODE || cause == swarmv1.Cause_WAITS_FOR_VOLUME)
}

// Shortage asks the managers what the nodes lack for the first of some tasks that wait; see [WaitsForNode]. The tasks
// of a global service have their nodes already, so it asks about each of them. It returns nil if the managers lack
// the route: the message of the task is all that they say.
func (s *Source) Shortage(ctx context.Context, service *model.Service, waiting []*model.Task) *Shortage {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var ids []string
	for i, t := range waiting {
		if i == 0 || t.Node != nil && waiting[0].Node != nil {
			ids = append(ids, t.ID)
		}
	}
	answer, err := s.api.Fit(ctx, service.ID, ids...)
	if err != nil && !errors.Is(err, skepclient.ErrNoRoute) {
		return &Shortage{Task: waiting[0], Problem: err.Error()}
	}
	if len(answer.Nodes) == 0 {
		return nil
	}
	all := answer.Nodes
	groups := groupBy(all, func(l fit.Lack) string { return l.Needs + "\x00" + l.Has })
	if len(groups) > maxGroups {
		groups = groupBy(all, func(l fit.Lack) string { return l.Needs })
	}
	out := &Shortage{Task: waiting[0]}
	for i, members := range groups {
		if i >= maxGroups {
			out.Others += len(members)
			continue
		}
		g := summarize(members)
		out.Groups = append(out.Groups, g)
		out.Constraints = out.Constraints || g.has(fit.Constraint) || g.has(fit.NodeLabel)
		out.Reservations = out.Reservations || g.has(fit.Resources)
	}
	return out
}

// groupBy groups the nodes with equal keys for all their lacks. Groups with fewer lacks come first, then larger ones.
func groupBy(all []fit.Node, keyOf func(fit.Lack) string) (groups [][]fit.Node) {
	index := map[string]int{}
	for _, n := range all {
		var key strings.Builder
		for _, l := range n.Lacks {
			key.WriteString(keyOf(l) + "\n")
		}
		i, ok := index[key.String()]
		if !ok {
			i, index[key.String()] = len(groups), len(groups)
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], n)
	}
	slices.SortStableFunc(groups, func(a, b []fit.Node) int {
		return cmp.Or(len(a[0].Lacks)-len(b[0].Lacks), len(b)-len(a))
	})
	return groups
}

// summarize returns the group of nodes that lack the same things, though perhaps by different amounts.
func summarize(members []fit.Node) *NodeGroup {
	g := &NodeGroup{More: max(0, len(members)-maxNamed), Lacks: slices.Clone(members[0].Lacks)}
	g.Nodes = members[:len(members)-g.More]
	for i := range g.Lacks {
		var values []string // the first few that differ
		best := g.Lacks[i]
		for _, m := range members {
			l := m.Lacks[i]
			if len(values) <= maxLinked && !slices.Contains(values, l.Has) {
				values = append(values, l.Has)
			}
			if l.Free > best.Free {
				best = l
			}
		}
		switch {
		case len(values) > 1 && best.Kind == fit.Resources:
			g.Lacks[i].Has = best.Has + " on the best of them"
		case len(values) > maxLinked:
			g.Lacks[i].Has = list(values[:maxLinked]...) + ", …"
		default:
			g.Lacks[i].Has = strings.Join(values, " or ")
		}
	}
	linked := g.Nodes[:min(len(g.Nodes), maxLinked)]
	if g.has(fit.NodeLabel) {
		g.ToLabel = linked
	}
	if g.has(fit.Availability) {
		g.ToActivate = linked
	}
	return g
}

func (g *NodeGroup) has(kind fit.Kind) bool {
	return slices.ContainsFunc(g.Lacks, func(l fit.Lack) bool { return l.Kind == kind })
}
