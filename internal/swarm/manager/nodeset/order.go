package nodeset

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidwall/btree"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/constraint"
)

// maxOrders is the maximum number of cached orders. There is one for each combination of
// strategy and spread preferences in use; the least recently used one is evicted.
const maxOrders = 16

// order contains the open nodes sorted by weight. It is a tree with one level for each spread
// preference, which branches by that label's value. Each leaf holds a sorted list of nodes. Without
// preferences, the root is the only leaf.
type order struct {
	strategy Strategy
	levels   []string
	labels   []func(*swarmv1.Node) string
	branches []*branch // the root first; parents precede their children
	byClass  []*branch // the leaf of each node class
	used     uint64    // number of the last pass that used this order
}

type branch struct {
	number   int // index in the order's branches
	parent   *branch
	children map[string]*branch   // by label value
	sorted   *btree.BTreeG[*node] // sorted nodes; only at leaves
}

// order returns the up-to-date order for a group.
func (s *Set) order(g *Group) *order {
	s.updateOrders()
	s.passes++
	at := slices.IndexFunc(s.orders, func(o *order) bool { return o.strategy == g.strategy && slices.Equal(o.levels, g.levels) })
	if at < 0 {
		if len(s.orders) == maxOrders {
			oldest := slices.MinFunc(s.orders, func(a, b *order) int { return cmp.Compare(a.used, b.used) })
			s.orders = slices.DeleteFunc(s.orders, func(o *order) bool { return o == oldest })
		}
		at = len(s.orders)
		s.orders = append(s.orders, s.newOrder(g))
	}
	s.orders[at].used = s.passes
	return s.orders[at]
}

func (s *Set) newOrder(g *Group) *order {
	o := &order{strategy: g.strategy, levels: g.levels}
	for _, key := range g.levels {
		o.labels = append(o.labels, constraint.Label(key))
	}
	o.grow(nil)
	nodes := make([]*node, 0, len(s.nodes))
	for _, n := range s.nodes {
		if n.position.in {
			nodes = append(nodes, n)
		}
	}
	slices.SortFunc(nodes, func(a, b *node) int {
		return o.strategy.compare(a, b, a.position.weight, b.position.weight)
	})
	for _, n := range nodes {
		s.sortedNodes(o, n.position.class).Load(n)
	}
	return o
}

func (o *order) grow(parent *branch) *branch {
	b := &branch{number: len(o.branches), parent: parent}
	o.branches = append(o.branches, b)
	return b
}

// updateOrders updates the positions of changed nodes in all orders.
func (s *Set) updateOrders() {
	for _, n := range s.outdated {
		n.outdated = false
		if n.position.in == n.open && n.position.class == n.class && n.position.weight == n.weight {
			continue
		}
		if n.position.in {
			for _, o := range s.orders {
				s.sortedNodes(o, n.position.class).Delete(n)
			}
		}
		n.position.in, n.position.class, n.position.weight = n.open, n.class, n.weight
		if n.position.in {
			for _, o := range s.orders {
				s.sortedNodes(o, n.position.class).Set(n)
			}
		}
	}
	clear(s.outdated)
	s.outdated = s.outdated[:0]
}

func (s *Set) sortedNodes(o *order, class int32) *btree.BTreeG[*node] { return s.leaf(o, class).sorted }

// leaf returns the leaf that contains the nodes of a class.
func (s *Set) leaf(o *order, class int32) *branch {
	if missing := len(s.classes.examples) - len(o.byClass); missing > 0 {
		o.byClass = append(o.byClass, make([]*branch, missing)...)
	}
	if o.byClass[class] == nil {
		b := o.branches[0]
		for _, label := range o.labels {
			value := label(s.classes.examples[class])
			next := b.children[value]
			if next == nil {
				next = o.grow(b)
				if b.children == nil {
					b.children = map[string]*branch{}
				}
				b.children[value] = next
			}
			b = next
		}
		if b.sorted == nil {
			b.sorted = btree.NewBTreeGOptions(func(a, b *node) bool {
				return o.strategy.compare(a, b, a.position.weight, b.position.weight) < 0
			}, btree.Options{NoLocks: true})
		}
		o.byClass[class] = b
	}
	return o.byClass[class]
}

// compare returns a negative number if the strategy prefers node a, given the weights wa and wb. It
// ignores per-service task counts and failures: see pass.compareCandidates.
func (s Strategy) compare(a, b *node, wa, wb weight) int {
	if s == Binpack {
		wa, wb = wb, wa
		if wa.load != wb.load {
			return cmp.Compare(wa.load, wb.load)
		}
	}
	if wa.tasks != wb.tasks {
		return cmp.Compare(wa.tasks, wb.tasks)
	}
	if wa.load != wb.load {
		return cmp.Compare(wa.load, wb.load)
	}
	return strings.Compare(a.id, b.id)
}
