package nodeset

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// IsMoreEven reports whether a service is spread more evenly since one of its tasks was released on one node and
// placed on another. The outermost preference at which that makes a difference decides, and else the two nodes.
func (s *Set) IsMoreEven(g *Group, fromID, toID string) bool {
	from, to := s.nodes[fromID], s.nodes[toID]
	if from == nil || to == nil || from == to {
		return false
	}
	labels := s.order(g).labels
	for depth := range labels {
		outer := labels[:depth+1]
		if sameBranch(outer, from, to) {
			continue
		}
		// With one task more, the two branches have only swapped their numbers.
		if more := s.tasksInBranch(g.service, outer, to) - s.tasksInBranch(g.service, outer, from); more != 1 {
			return more < 1
		}
	}
	return s.tasksOf(g.service, to) <= s.tasksOf(g.service, from)
}

type label = func(*swarmv1.Node) string

func sameBranch(labels []label, a, b *node) bool {
	return !slices.ContainsFunc(labels, func(of label) bool { return of(a.object) != of(b.object) })
}

// tasksInBranch counts the tasks of a service on the nodes that have the same values of these labels as n.
func (s *Set) tasksInBranch(service string, labels []label, n *node) (count int32) {
	for other := range s.services[service].nodes {
		if other.object != nil && sameBranch(labels, other, n) {
			count += s.tasksOf(service, other)
		}
	}
	return count
}
