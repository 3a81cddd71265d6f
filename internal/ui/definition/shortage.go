package definition

import (
	"cmp"
	"slices"
	"strings"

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
	Task   *model.Task
	Groups []*NodeGroup // those that lack the least first
	Others int          // number of nodes in further groups
	// IsPartial is set if the user does not see the tasks of all stacks.
	IsPartial bool
	// Constraints and Reservations are set if changing these settings of the service would remove a lack.
	Constraints, Reservations bool
}

// NodeGroup is nodes that lack the same.
type NodeGroup struct {
	Nodes []*model.Node // the first few
	More  int           // number of the others
	Lacks []Lack        // empty if the page knows of none
	// ToLabel and ToActivate are a few of the nodes, if that action would remove a lack.
	ToLabel, ToActivate []*model.Node
}

// Shortage returns what the nodes lack for the first of some tasks that wait; see [WaitsForNode]. The tasks of a
// global service have their nodes already, so only those are examined.
func (d *Definition) Shortage(v *model.View, s *model.Service, waiting []*model.Task) *Shortage {
	own := map[string]bool{}
	for _, t := range waiting {
		if t.Node != nil {
			own[t.Node.ID] = true
		}
	}
	wanted := needsOf(v, s, d.spec, waiting[0])
	var all []nodeLacks
	for _, n := range v.Nodes {
		if waiting[0].Node == nil || own[n.ID] {
			all = append(all, nodeLacks{n, wanted.lacksOf(n)})
		}
	}
	if len(all) == 0 {
		return nil
	}
	groups := groupBy(all, func(l Lack) string { return l.Needs + "\x00" + l.Has })
	if len(groups) > maxGroups {
		groups = groupBy(all, func(l Lack) string { return l.Needs })
	}
	out := &Shortage{Task: waiting[0], IsPartial: !v.User.SeesAll()}
	for i, members := range groups {
		if i >= maxGroups {
			out.Others += len(members)
			continue
		}
		g := summarize(members)
		out.Groups = append(out.Groups, g)
		out.Constraints = out.Constraints || g.has(changeConstraints) || g.has(labelNode)
		out.Reservations = out.Reservations || g.has(changeReservations)
	}
	return out
}

type nodeLacks struct {
	node  *model.Node
	lacks []Lack
}

// groupBy groups the nodes with equal keys for all their lacks. Groups with fewer lacks come first, then larger ones.
func groupBy(all []nodeLacks, keyOf func(Lack) string) (groups [][]nodeLacks) {
	index := map[string]int{}
	for _, n := range all {
		var key strings.Builder
		for _, l := range n.lacks {
			key.WriteString(keyOf(l) + "\n")
		}
		i, ok := index[key.String()]
		if !ok {
			i, index[key.String()] = len(groups), len(groups)
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], n)
	}
	slices.SortStableFunc(groups, func(a, b []nodeLacks) int {
		return cmp.Or(len(a[0].lacks)-len(b[0].lacks), len(b)-len(a))
	})
	return groups
}

// summarize returns the group of nodes that lack the same things, though perhaps by different amounts.
func summarize(members []nodeLacks) *NodeGroup {
	g := &NodeGroup{More: max(0, len(members)-maxNamed), Lacks: slices.Clone(members[0].lacks)}
	for _, m := range members[:len(members)-g.More] {
		g.Nodes = append(g.Nodes, m.node)
	}
	for i := range g.Lacks {
		var values []string // the first few that differ
		best := g.Lacks[i]
		for _, m := range members {
			l := m.lacks[i]
			if len(values) <= maxLinked && !slices.Contains(values, l.Has) {
				values = append(values, l.Has)
			}
			if l.amount > best.amount {
				best = l
			}
		}
		switch {
		case len(values) > 1 && best.remedy == changeReservations:
			g.Lacks[i].Has = best.Has + " on the best of them"
		case len(values) > maxLinked:
			g.Lacks[i].Has = list(values[:maxLinked]...) + ", …"
		default:
			g.Lacks[i].Has = strings.Join(values, " or ")
		}
	}
	linked := g.Nodes[:min(len(g.Nodes), maxLinked)]
	if g.has(labelNode) {
		g.ToLabel = linked
	}
	if g.has(activateNode) {
		g.ToActivate = linked
	}
	return g
}

func (g *NodeGroup) has(r remedy) bool {
	return slices.ContainsFunc(g.Lacks, func(l Lack) bool { return l.remedy == r })
}
