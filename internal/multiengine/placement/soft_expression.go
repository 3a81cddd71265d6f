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
