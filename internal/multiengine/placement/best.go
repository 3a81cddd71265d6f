package placement

// Best returns the index of the best node on which the request may go. If no node will do, the error
// is an [*UnplaceableError]; if an expression made by hand does not compile, an [*ExpressionError].
//
// The order of nodes does not matter, and neither nodes nor req are changed. The random strategy makes
// a new choice for each call. Allocations do not grow with the number of nodes.
func (p *Policy) Best(nodes []*Node, req *Request) (int, error) {
	q, err := p.ask(nodes, req)
	if err != nil {
		return 0, err
	}
	first := bestCandidate{at: -1, softExpressions: p.softExpressions(q)}
	for {
		for i, n := range nodes {
			// Ranking a node is cheaper than filtering it, and most nodes cannot win.
			if c := p.candidate(n, q); !first.beats(c) && p.admits(n, q) {
				first.consider(i, c)
			}
		}
		if first.at >= 0 {
			return first.at, nil
		}
		if !q.relaxPorts() {
			return 0, p.explain(nodes, q)
		}
	}
}

// bestCandidate is the best candidate so far.
//
// Narrowing candidates down by one soft expression after the other, and ignoring those that no
// candidate satisfies, is the same as preferring the candidate that satisfies the first
// expression on which two candidates differ. So two candidates can be compared without knowing
// the others.
type bestCandidate struct {
	at int // its index; -1 if there is none yet
	candidate
	softExpressions []softExpression
	satisfied       []bool // which of softExpressions the candidate satisfies
}

// beats reports whether the best candidate stays the best, regardless of whether c passes the
// filters.
func (f *bestCandidate) beats(c candidate) bool {
	return f.at >= 0 && len(f.softExpressions) == 0 && compareCandidates(f.candidate, c) < 0
}

// consider replaces the best candidate by another one if that is better.
func (f *bestCandidate) consider(at int, c candidate) {
	if f.at < 0 {
		f.satisfied = make([]bool, len(f.softExpressions))
		f.replace(at, c, 0)
		return
	}
	for i := range f.softExpressions {
		switch granted := f.softExpressions[i].satisfiedBy(c.node); {
		case granted == f.satisfied[i]:
		case granted:
			f.replace(at, c, i)
			return
		default:
			return
		}
	}
	if compareCandidates(c, f.candidate) < 0 {
		f.at, f.candidate = at, c // both satisfy the same expressions
	}
}

// replace makes c the best candidate. It satisfies the expressions before index known in the same way
// as the previous one.
func (f *bestCandidate) replace(at int, c candidate, known int) {
	f.at, f.candidate = at, c
	for i := known; i < len(f.softExpressions); i++ {
		f.satisfied[i] = f.softExpressions[i].satisfiedBy(c.node)
	}
}
