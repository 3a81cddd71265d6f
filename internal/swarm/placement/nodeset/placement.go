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
func (f *Set) Place(g *Group, count int, now time.Time, among ...string) []Placement {
	p := f.begin(g, now, among)
	var places []Placement
	for len(places) < count && p.hasCandidate() {
		places = append(places, p.place())
	}
	return places
}

// PlaceOn places a task of the group on a given node and records the allocation. It returns
// false if the node is not suitable.
func (f *Set) PlaceOn(g *Group, nodeID string) (Placement, bool) {
	n := f.nodes[nodeID]
	if n == nil || f.check(g, n) != fits {
		return Placement{}, false
	}
	return f.reserve(g, n), true
}

// Fits reports whether a node can run another task of the group.
func (f *Set) Fits(g *Group, nodeID string) bool {
	n := f.nodes[nodeID]
	return n != nil && f.check(g, n) == fits
}

// MayFit reports whether a node can run another task of the group, now or after other tasks have
// stopped. That is the case if it lacks only free ports or resources.
func (f *Set) MayFit(g *Group, nodeID string) bool {
	n := f.nodes[nodeID]
	if n == nil {
		return false
	}
	switch f.check(g, n) {
	case fits, ports:
		return true
	case resources:
		return g.isSmallerThan(n) && f.answer(g, n) == fits && g.own.Match(n.object)
	}
	return false
}

// ExplainOn returns why a node cannot run another task of the group.
func (f *Set) ExplainOn(g *Group, nodeID string) Refusal {
	var r Refusal
	why := unavailable
	if n := f.nodes[nodeID]; n != nil {
		why = f.check(g, n)
	}
	r.counts[why] = 1
	return r
}

// reserve allocates the resources of one task of g on n.
func (f *Set) reserve(g *Group, n *node) Placement {
	at := Placement{Node: n.object}
	for _, r := range g.generic {
		asked, amount := n.asked(r)
		at.Generic = append(at.Generic, n.take(asked, amount)...)
	}
	c := g.claim
	c.Generic = at.Generic
	f.allocate(n, &c, 1)
	return at
}

// Undo releases the allocations of placed tasks.
func (f *Set) Undo(g *Group, places ...Placement) {
	c := g.claim
	for _, at := range places {
		c.Generic = at.Generic
		f.Release(at.Node.GetId(), c)
	}
}
