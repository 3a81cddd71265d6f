package placement

import "slices"

// Place returns all nodes on which the request may go, the best first, and the errors of [Policy.Best].
// It shows tests the whole ranking, and is the reference for Best.
func (p *Policy) Place(nodes []*Node, req *Request) ([]*Node, error) {
	q, err := p.ask(nodes, req)
	if err != nil {
		return nil, err
	}
	candidates := make([]candidate, 0, len(nodes))
	for {
		for _, n := range nodes {
			if p.admits(n, q) {
				candidates = append(candidates, p.candidate(n, q))
			}
		}
		if len(candidates) > 0 {
			break
		}
		if !q.relaxPorts() {
			return nil, p.explain(nodes, q)
		}
	}
	candidates = applySoftExpressions(candidates, p.softExpressions(q))
	slices.SortFunc(candidates, compareCandidates)

	ranked := make([]*Node, len(candidates))
	for i, c := range candidates {
		ranked[i] = c.node
	}
	return ranked, nil
}

// applySoftExpressions narrows down the candidates by one soft expression after the other, ignoring
// those that no candidate satisfies. It reuses the given slice.
func applySoftExpressions(candidates []candidate, soft []softExpression) []candidate {
	for _, e := range soft {
		if kept := satisfying(candidates, e); len(kept) > 0 {
			candidates = kept
		}
	}
	return candidates
}

// satisfying moves the candidates that satisfy e to the front and returns them. If there are none,
// the slice is unchanged.
func satisfying(candidates []candidate, e softExpression) []candidate {
	kept := candidates[:0]
	for _, c := range candidates {
		if e.satisfiedBy(c.node) {
			kept = append(kept, c)
		}
	}
	return kept
}
