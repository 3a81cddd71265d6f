package placement

// softExpression is a soft expression with the filter that evaluates it.
type softExpression struct {
	filter expressionFilter
	*Expression
}

func (e softExpression) satisfiedBy(n *Node) bool { return e.filter.satisfies(n, e.Expression) }

// softExpressions returns the soft expressions in order of priority.
func (p *Policy) softExpressions(q *query) []softExpression {
	var all []softExpression
	for _, f := range p.filters {
		c, ok := f.(expressionFilter)
		if !ok {
			continue
		}
		es := c.expressions(q)
		for i := range es {
			if es[i].Soft {
				all = append(all, softExpression{c, &es[i]})
			}
		}
	}
	return all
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
