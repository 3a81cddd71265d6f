package placement

// constraintFilter matches the attributes of a node: the key "node" matches its ID and name, any
// other key its labels. A missing label has the value "".
type constraintFilter struct{}

const nodeKey = "node"

func (constraintFilter) name() string                      { return "constraint" }
func (constraintFilter) expressions(q *query) []Expression { return q.constraints }
func (f constraintFilter) admits(n *Node, q *query) bool   { return admitsAll(f, n, q) }

func (constraintFilter) satisfies(n *Node, e *Expression) bool {
	var found bool
	if e.Key == nodeKey {
		found = e.pattern.match(n.ID) || e.pattern.match(n.Name)
	} else {
		found = e.pattern.match(n.Labels[e.Key])
	}
	return found == (e.Operator == Equal)
}

func (constraintFilter) conditions(q *query) []string {
	var entries []string
	for _, e := range q.Constraints {
		if !e.Soft {
			entries = append(entries, e.String())
		}
	}
	return entries
}

func (f constraintFilter) reason(n *Node, q *query) string {
	e := firstUnsatisfied(f, n, q)
	key := truncate(e.Key)
	value, has := n.Labels[e.Key]
	switch {
	case e.Key == nodeKey && e.Operator == Equal:
		return "node is not " + truncate(e.Value)
	case e.Key == nodeKey:
		return "node is " + truncate(e.Value) + ", which is excluded"
	case e.Operator == NotEqual && has:
		return key + " is " + quoted(value) + ", which " + truncate(e.String()) + " excludes"
	case e.Operator == NotEqual:
		return key + " is not set, which " + truncate(e.String()) + " excludes"
	case has:
		return key + " is " + quoted(value) + ", not " + truncate(e.Value)
	default:
		return key + " is not set"
	}
}

// constraintValue returns the value of a constraint unchanged; see affinityValue.
func constraintValue(e Expression) string { return e.Value }

// NamesNode reports whether a constraint requires a node by its name or ID.
func NamesNode(e Expression) bool { return e.Key == nodeKey && e.Operator == Equal && !e.Soft }

// Meets reports whether a node meets a constraint, which must be from [ParseExpression].
func Meets(n *Node, e Expression) bool { return constraintFilter{}.satisfies(n, &e) }
