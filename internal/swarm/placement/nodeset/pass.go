package nodeset

import (
	"cmp"
	"time"

	"github.com/tidwall/btree"
)

// pass is the state of one call of Place. During a pass, nodes only fill up: a node that was
// rejected need not be checked again, and each step takes logarithmic time in the number of
// nodes and branches.
type pass struct {
	*Set
	group    *Group
	order    *order
	branches []branchState // indexed by branch number
}

// branchState is the state of a branch during a pass.
type branchState struct {
	parent *branchState
	isEnd  bool
	tasks  int // number of tasks of the service on all nodes of the branch
	best   candidate
	// open contains the child branches that have a best node.
	children heap[*branchState]

	// line iterates over the sorted nodes of a leaf. Nodes in candidates are skipped.
	line *btree.IterG[*node]
	next *node
	// candidates contains the nodes that already have tasks of the service, or with binpack only
	// those with recent failures. If only some nodes are considered, it contains these.
	candidates heap[candidate]
}

// candidate is a candidate node from the point of view of a service.
type candidate struct {
	node            *node // nil if there is no candidate
	tasks, failures int32
}

func (f *Set) begin(g *Group, now time.Time, among []string) *pass {
	p := &pass{Set: f, group: g, order: f.order(g)}
	if len(g.levels) > 0 {
		p.growBranches()
	}
	p.branches = make([]branchState, len(p.order.branches))
	leads, prefers := p.compareBranches, p.compareCandidates
	for i, b := range p.order.branches {
		k := &p.branches[i]
		k.children.before, k.candidates.before = leads, prefers
		if b.parent != nil {
			k.parent = &p.branches[b.parent.number]
		}
		if k.isEnd = b.line != nil; k.isEnd && len(among) == 0 {
			line := b.line.Iter()
			k.line = &line
			k.advance(line.First())
		}
	}
	if len(among) == 0 || len(g.levels) > 0 {
		p.collectServiceNodes(now, len(among) == 0)
	}
	p.addCandidates(now, among)
	// Iterate backwards, because children come after their parents.
	for i := len(p.branches) - 1; i >= 0; i-- {
		k := &p.branches[i]
		p.updateBest(k)
		if k.parent != nil && k.best.node != nil {
			k.parent.children.add(k)
		}
	}
	return p
}

// growBranches creates the branches that have tasks, but no open node.
func (p *pass) growBranches() {
	if s := p.services[p.group.service]; s != nil {
		for _, at := range s.nodes {
			if at.node.object != nil {
				p.leaf(p.order, at.node.class)
			}
		}
	}
}

// collectServiceNodes counts the tasks of the service. If all nodes are considered, it moves the nodes
// with state of this service from the sorted lists to candidates.
func (p *pass) collectServiceNodes(now time.Time, all bool) {
	s := p.services[p.group.service]
	if s == nil {
		return
	}
	for _, at := range s.nodes {
		trouble := at.recent(p.group.version, now)
		if at.node.object == nil {
			p.removeIfEmpty(p.group.service, at)
			continue
		}
		end := &p.branches[p.leaf(p.order, at.node.class).number]
		for k := end; k != nil; k = k.parent {
			k.tasks += int(at.tasks)
		}
		if all && at.node.open && (trouble > 0 || at.tasks > 0 && p.group.strategy != Binpack) {
			at.node.pass = p.passes
			end.candidates.add(candidate{at.node, at.tasks, trouble})
		}
		p.removeIfEmpty(p.group.service, at)
	}
}

// addCandidates adds the nodes to consider, if not all of them are.
func (p *pass) addCandidates(now time.Time, among []string) {
	for _, id := range among {
		n := p.nodes[id]
		if n == nil || !n.open || n.pass == p.passes {
			continue
		}
		n.pass = p.passes
		of := candidate{node: n}
		if s := p.services[p.group.service]; s != nil && s.nodes[n] != nil {
			of.tasks, of.failures = s.nodes[n].tasks, s.nodes[n].recent(p.group.version, now)
		}
		p.branches[p.leaf(p.order, n.class).number].candidates.add(of)
	}
}

func (k *branchState) advance(more bool) {
	k.next = nil
	if more {
		k.next = k.line.Item()
	}
}

// updateBest updates the best node of a branch, after its children.
func (p *pass) updateBest(k *branchState) {
	for ; k.next != nil; k.advance(k.line.Next()) {
		if k.next.pass != p.passes && p.check(p.group, k.next) == fits {
			k.best = candidate{node: k.next}
			return
		}
	}
	for ; k.candidates.len() > 0; k.candidates.drop() {
		if best := k.candidates.top(); p.check(p.group, best.node) == fits {
			k.best = best
			return
		}
	}
	k.best = candidate{}
	if k.children.len() > 0 {
		k.best = k.children.top().best
	}
}

func (p *pass) hasCandidate() bool { return p.branches[0].best.node != nil }

// place places one task and records the allocation.
func (p *pass) place() Placement {
	k := &p.branches[0]
	for !k.isEnd {
		k = k.children.top()
	}
	n := k.best.node
	at := p.book(p.group, n)
	switch {
	case n != k.next:
		seat := k.candidates.top()
		seat.tasks++
		k.candidates.replace(seat)
	case p.group.strategy != Binpack:
		k.candidates.add(candidate{node: n, tasks: 1})
		k.advance(k.line.Next())
	}
	p.updateBest(k)
	for k.tasks++; k.parent != nil; k.tasks++ {
		if k.best.node == nil {
			k.parent.children.drop()
		} else {
			k.parent.children.replace(k)
		}
		k = k.parent
		p.updateBest(k)
	}
	return at
}

// compareCandidates sorts nodes by preference for one service.
func (p *pass) compareCandidates(a, b candidate) bool {
	if a.failures != b.failures {
		return a.failures < b.failures
	}
	if a.tasks != b.tasks && p.group.strategy != Binpack {
		return a.tasks < b.tasks
	}
	return p.group.strategy.compare(a.node, b.node, a.node.weight, b.node.weight) < 0
}

// compareBranches sorts branches: the one with the fewest tasks of the service comes first, unless it has
// only nodes with recent failures left.
func (p *pass) compareBranches(a, b *branchState) bool {
	if order := cmp.Or(cmp.Compare(a.best.failures, b.best.failures), cmp.Compare(a.tasks, b.tasks)); order != 0 {
		return order < 0
	}
	return p.compareCandidates(a.best, b.best)
}
