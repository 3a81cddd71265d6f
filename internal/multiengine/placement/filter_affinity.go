package placement

import (
	"slices"
	"strings"
)

// affinityFilter matches the contents of a node: the key "container" matches its containers,
// "image" its images, and any other key the labels of its containers. A missing label has the
// value "".
type affinityFilter struct{}

const (
	containerKey = "container"
	imageKey     = "image"
)

func (affinityFilter) name() string                      { return "affinity" }
func (affinityFilter) expressions(q *query) []Expression { return q.affinities }
func (f affinityFilter) admits(n *Node, q *query) bool   { return admitsAll(f, n, q) }

func (affinityFilter) satisfies(n *Node, e *Expression) bool {
	if e.Tasks != nil && len((*e.Tasks)[n.ID]) > 0 {
		withTasks := *n
		withTasks.Workloads = slices.Concat(n.Workloads, (*e.Tasks)[n.ID])
		n = &withTasks
	}
	var found bool
	switch e.Key {
	case containerKey:
		found = hasContainer(n, e.pattern)
	case imageKey:
		found = hasImage(n, e.pattern)
	default:
		found = hasLabelled(n, e.Key, e.pattern)
	}
	return found == (e.Operator == Equal)
}

func (affinityFilter) conditions(q *query) []string {
	var entries []string
	for _, e := range q.Affinities {
		if !e.Soft {
			entries = append(entries, e.String()+" (soft=false)")
		}
	}
	return entries
}

func (f affinityFilter) reason(n *Node, q *query) string {
	e := firstUnsatisfied(f, n, q)
	article, thing := "a ", containerKey+" "
	switch e.Key {
	case containerKey:
	case imageKey:
		article, thing = "an ", imageKey+" "
	default:
		thing = "container with " + truncate(e.Key) + " "
	}
	if e.Operator == Equal {
		return "there is no " + thing + truncate(e.Value)
	}
	return "there is " + article + thing + truncate(e.Value) + ", which is excluded"
}

// affinityValue returns the normalized value of an affinity: container names without Docker's
// leading slash, and image names in the short form in which engines list them. Patterns for
// images are not changed, because docker.io/* without its prefix would match the images of every
// registry.
func affinityValue(e Expression) string {
	value := e.Value
	switch {
	case isRegexp(value):
	case e.Key == containerKey && len(value) > 1:
		value = strings.TrimPrefix(value, "/")
	case e.Key == imageKey && !strings.Contains(value, "*"):
		value = familiar(value)
	}
	if isRegexp(value) { // removing the prefix may have turned it into a regular expression
		return e.Value
	}
	return value
}

func hasContainer(n *Node, p *pattern) bool {
	if !p.literal() {
		for _, w := range n.Workloads {
			if w.matches(p) {
				return true
			}
		}
		return false
	}
	local, qualified := n.localName(p.value)
	for _, w := range n.Workloads {
		if w.hasID(p.value) || w.named(p.value) || qualified && w.named(local) {
			return true
		}
	}
	return false
}

// matches reports whether an ID or a name of the container matches p. IDs and names that are not
// known yet never match, not even *.
func (w *Workload) matches(p *pattern) bool {
	if w.ID != "" && p.match(w.ID) || w.SwarmID != "" && p.match(w.SwarmID) {
		return true
	}
	if name := strings.TrimPrefix(w.Name, "/"); name != "" && p.match(name) {
		return true
	}
	for _, alias := range w.Aliases {
		if alias = strings.TrimPrefix(alias, "/"); alias != "" && p.match(alias) {
			return true
		}
	}
	return false
}

func hasLabelled(n *Node, key string, p *pattern) bool {
	for _, w := range n.Workloads {
		if p.match(w.Label(key)) {
			return true
		}
	}
	return false
}
