package nodeset

import (
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Placement is the node and the resources chosen for one task.
type Placement struct {
	Node *swarmv1.Node
	// Generic contains the generic resources allocated to the task.
	Generic []*swarmv1.GenericResource
}

// Place places up to count tasks of a group and records their allocations, which [Set.Undo] releases.
// It considers the nodes in among, or all nodes if among is empty. The result is the same as placing
// the tasks one by one. It returns fewer than count placements if it runs out of suitable nodes.
func (s *Set) Place(g *Group, count int, now time.Time, among ...string) []Placement {
	p := s.begin(g, now, among)
	var places []Placement
	for len(places) < count && p.hasCandidate() {
		places = append(places, p.place())
	}
	return places
}

// PlaceOn places a task of the group on a given node and records the allocation. It returns
// false if the node is not suitable.
func (s *Set) PlaceOn(g *Group, nodeID string) (Placement, bool) {
	n := s.nodes[nodeID]
	if n == nil || s.check(g, n) != fits {
		return Placement{}, false
	}
	return s.reserve(g, n), true
}

// Fits reports whether a node can run another task of the group.
func (s *Set) Fits(g *Group, nodeID string) bool {
	n := s.nodes[nodeID]
	return n != nil && s.check(g, n) == fits
}

// MayFit reports whether a node can run another task of the group, now or after other tasks have
// stopped. That is the case if it lacks only free ports or resources.
func (s *Set) MayFit(g *Group, nodeID string) bool {
	n := s.nodes[nodeID]
	if n == nil {
		return false
	}
	switch s.check(g, n) {
	case fits, ports:
		return true
	case resources:
		return g.isSmallerThan(n) && s.answer(g, n) == fits && g.own.Match(n.object)
	}
	return false
}

// ExplainOn returns why a node cannot run another task of the group.
func (s *Set) ExplainOn(g *Group, nodeID string) Refusal {
	var r Refusal
	why := unavailable
	if n := s.nodes[nodeID]; n != nil {
		why = s.check(g, n)
	}
	r.counts[why] = 1
	return r
}

// reserve allocates the resources of one task of g on n.
func (s *Set) reserve(g *Group, n *node) Placement {
	at := Placement{Node: n.object}
	for _, r := range g.generic {
		asked, amount := n.asked(r)
		at.Generic = append(at.Generic, n.take(asked, amount)...)
	}
	c := g.claim
	c.Generic = at.Generic
	s.allocate(n, &c, 1)
	return at
}

// Undo releases the allocations of placed tasks.
func (s *Set) Undo(g *Group, places ...Placement) {
	c := g.claim
	for _, at := range places {
		c.Generic = at.Generic
		s.Release(at.Node.GetId(), c)
	}
}
