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
	isLeaf bool
	tasks  int // number of tasks of the service on all nodes of the branch
	best   candidate
	// children contains the child branches that still have a suitable node.
	children heap[*branchState]

	// iter walks the sorted nodes of a leaf, and next is its current node. These nodes rank before
	// those in candidates, which the walk skips.
	iter *btree.IterG[*node]
	next *node
	// candidates contains the nodes that rank differently for this service: those with repeated failures
	// or a nearly full disk and, with Spread, those that run its tasks. If Place was given a list of nodes, all
	// of them are here, and iter is nil.
	candidates heap[candidate]
}

// candidate is a node with its numbers of tasks and recent failures of the service being placed.
type candidate struct {
	node            *node // nil if there is no candidate
	tasks, failures int32
}

// begin starts a pass over the nodes in among, or over all nodes if among is empty.
func (s *Set) begin(g *Group, now time.Time, among []string) *pass {
	p := &pass{Set: s, group: g, order: s.order(g)}
	if len(g.levels) > 0 {
		p.growBranches()
	}
	p.branches = make([]branchState, len(p.order.branches))
	branchBefore, candidateBefore := p.compareBranches, p.compareCandidates
	for i, b := range p.order.branches {
		state := &p.branches[i]
		state.children.before, state.candidates.before = branchBefore, candidateBefore
		if b.parent != nil {
			state.parent = &p.branches[b.parent.number]
		}
		state.isLeaf = b.sorted != nil
		if state.isLeaf && len(among) == 0 {
			iter := b.sorted.Iter()
			state.iter = &iter
			state.advance(iter.First())
		}
	}
	if len(among) == 0 || len(g.levels) > 0 {
		p.collectServiceNodes(now, len(among) == 0)
	}
	if len(among) == 0 {
		p.addCandidates(now, s.fullDisks)
	}
	p.addCandidates(now, among)
	// Iterate backwards, so that children are updated before their parents.
	for i := len(p.branches) - 1; i >= 0; i-- {
		state := &p.branches[i]
		p.updateBest(state)
		if state.parent != nil && state.best.node != nil {
			state.parent.children.add(state)
		}
	}
	return p
}

// growBranches creates the missing branches for nodes that run tasks of the service but are not open.
// Their tasks still count for spreading.
func (p *pass) growBranches() {
	if s := p.services[p.group.service]; s != nil {
		for _, at := range s.nodes {
			if at.node.object != nil {
				p.leaf(p.order, at.node.class)
			}
		}
	}
}

// collectServiceNodes counts the service's tasks in each branch. If all is set, it also fills the
// candidates of each leaf.
func (p *pass) collectServiceNodes(now time.Time, all bool) {
	s := p.services[p.group.service]
	if s == nil {
		return
	}
	for _, at := range s.nodes {
		failed := at.recent(p.group.version, now)
		if at.node.object == nil {
			p.removeIfEmpty(p.group.service, at)
			continue
		}
		leaf := &p.branches[p.leaf(p.order, at.node.class).number]
		for state := leaf; state != nil; state = state.parent {
			state.tasks += int(at.tasks)
		}
		ranksLower := failed > 0 || (at.tasks > 0 && p.group.strategy != Binpack)
		if all && at.node.open && ranksLower {
			at.node.pass = p.passes
			leaf.candidates.add(candidate{at.node, at.tasks, failed})
		}
		p.removeIfEmpty(p.group.service, at)
	}
}

// addCandidates adds each open node in among to the candidates of its leaf.
func (p *pass) addCandidates(now time.Time, among []string) {
	for _, id := range among {
		n := p.nodes[id]
		if n == nil || !n.open || n.pass == p.passes {
			continue
		}
		n.pass = p.passes
		c := candidate{node: n}
		if s := p.services[p.group.service]; s != nil && s.nodes[n] != nil {
			c.tasks, c.failures = s.nodes[n].tasks, s.nodes[n].recent(p.group.version, now)
		}
		p.branches[p.leaf(p.order, n.class).number].candidates.add(c)
	}
}

func (b *branchState) advance(more bool) {
	b.next = nil
	if more {
		b.next = b.iter.Item()
	}
}

// updateBest recomputes the best node of a branch. Its children must be up to date.
func (p *pass) updateBest(state *branchState) {
	for ; state.next != nil; state.advance(state.iter.Next()) {
		if state.next.pass != p.passes && p.check(p.group, state.next) == fits {
			state.best = candidate{node: state.next}
			return
		}
	}
	for ; state.candidates.len() > 0; state.candidates.drop() {
		if best := state.candidates.top(); p.check(p.group, best.node) == fits {
			state.best = best
			return
		}
	}
	state.best = candidate{}
	if state.children.len() > 0 {
		state.best = state.children.top().best
	}
}

func (p *pass) hasCandidate() bool { return p.branches[0].best.node != nil }

// place places one task and records the allocation.
func (p *pass) place() Placement {
	state := &p.branches[0]
	for !state.isLeaf {
		state = state.children.top()
	}
	n := state.best.node
	at := p.reserve(p.group, n)
	switch {
	case n != state.next:
		top := state.candidates.top()
		top.tasks++
		state.candidates.replace(top)
	case p.group.strategy != Binpack:
		state.candidates.add(candidate{node: n, tasks: 1})
		state.advance(state.iter.Next())
	}
	p.updateBest(state)
	state.tasks++
	for state.parent != nil {
		if state.best.node == nil {
			state.parent.children.drop()
		} else {
			state.parent.children.replace(state)
		}
		state = state.parent
		p.updateBest(state)
		state.tasks++
	}
	return at
}

// compareRisks returns a negative number if a task is less likely to fail on a than on b. Repeated failures count
// more than a nearly full disk, on which a task may still run.
func compareRisks(a, b candidate) int {
	switch {
	case a.failures != b.failures || a.node.fullDisk == b.node.fullDisk:
		return cmp.Compare(a.failures, b.failures)
	case a.node.fullDisk:
		return 1
	}
	return -1
}

// compareCandidates reports whether a is a better node for the service than b.
func (p *pass) compareCandidates(a, b candidate) bool {
	if order := compareRisks(a, b); order != 0 {
		return order < 0
	}
	if a.tasks != b.tasks && p.group.strategy != Binpack {
		return a.tasks < b.tasks
	}
	return p.group.strategy.compare(a.node, b.node, a.node.weight, b.node.weight) < 0
}

// compareBranches reports whether a is a better branch than b. It compares the risks of their
// best nodes, then the service's tasks in the branches, then the best nodes themselves.
func (p *pass) compareBranches(a, b *branchState) bool {
	if order := cmp.Or(compareRisks(a.best, b.best), cmp.Compare(a.tasks, b.tasks)); order != 0 {
		return order < 0
	}
	return p.compareCandidates(a.best, b.best)
}
