package placement

import "fmt"

// dependencyFilter selects nodes that have all containers whose volumes, links or namespaces the
// new container uses, because these cannot be shared between engines.
type dependencyFilter struct{}

func (dependencyFilter) name() string { return "dependency" }

func (dependencyFilter) admits(n *Node, q *query) bool {
	for _, d := range q.Dependencies {
		if !n.holds(d.Target()) {
			return false
		}
	}
	return true
}

func (dependencyFilter) conditions(q *query) []string {
	entries := make([]string, len(q.Dependencies))
	for i, d := range q.Dependencies {
		entries[i] = d.String()
	}
	return entries
}

func (dependencyFilter) reason(n *Node, q *query) string {
	for _, d := range q.Dependencies {
		if !n.holds(d.Target()) {
			return fmt.Sprintf("container %s is not there, which %s needs", truncate(d.Target()), truncate(d.String()))
		}
	}
	return ""
}
