package placement

// filter removes unsuitable nodes. Filters are stateless: all data is in the node or the query.
type filter interface {
	name() string

	// admits reports whether a node is suitable. It is called for every node, so it must be fast
	// and avoid allocations.
	admits(n *Node, q *query) bool

	// conditions returns the conditions of the request that this filter checks, for error
	// messages. Soft expressions are omitted, because they never reject a node.
	conditions(q *query) []string

	// reason returns why admits rejected n. It is called only in that case. It should return the
	// same text for the same reason, so that nodes can be counted by reason.
	reason(n *Node, q *query) string
}

// expressionFilter is a filter that supports soft expressions.
type expressionFilter interface {
	filter
	expressions(q *query) []Expression
	satisfies(n *Node, e *Expression) bool
}

// knownFilters contains all filters in the default order.
var knownFilters = [...]filter{
	healthFilter{},
	portFilter{},
	slotsFilter{},
	dependencyFilter{},
	affinityFilter{},
	constraintFilter{},
	whitelistFilter{},
}

// admitsAll implements admits for filters with expressions: all hard expressions must be satisfied.
func admitsAll(c expressionFilter, n *Node, q *query) bool { return firstUnsatisfied(c, n, q) == nil }

// firstUnsatisfied returns the first hard expression that n does not satisfy, or nil.
func firstUnsatisfied(c expressionFilter, n *Node, q *query) *Expression {
	es := c.expressions(q)
	for i := range es {
		if !es[i].Soft && !c.satisfies(n, &es[i]) {
			return &es[i]
		}
	}
	return nil
}
