package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/skep/skep/internal/lib/words"
)

const (
	noNodes     = "No nodes available in the cluster"
	unplaceable = "Unable to find a node that satisfies the following conditions"

	maxReasons   = 5   // maximum number of different reasons in an error
	maxCondition = 500 // maximum number of bytes per line of an error
	maxShown     = 60  // maximum number of bytes of a quoted value
)

// UnplaceableError is returned if no node is suitable, and contains the reasons. Its kind is
// unavailable (HTTP 503), because the same request may succeed later.
type UnplaceableError struct {
	Summary    string   // the first line
	Conditions []string // the conditions of the request, one line per filter, up to the filter that rejected the last node
	Shortage   string   // requested and free resources, if the last node was rejected for lack of resources
	Reasons    []Reason // reasons of all nodes, the most frequent first
}

// Reason is the reason why some nodes were rejected. Each node counts once, for the first filter
// that rejected it.
type Reason struct {
	Text  string
	Nodes int
}

// Unavailable marks the error for github.com/containerd/errdefs.
func (*UnplaceableError) Unavailable() {}

// ShortageFirst makes the message begin with the shortage of resources, if there is one, as in standalone Swarm.
func (e *UnplaceableError) ShortageFirst() {
	if e.Shortage != "" {
		e.Summary, e.Shortage = e.Shortage, ""
	}
}

// Error returns a few lines of limited length: the summary, the conditions in brackets, and up
// to five reasons.
func (e *UnplaceableError) Error() string {
	var b strings.Builder
	b.WriteString(e.Summary)
	for _, line := range e.Conditions {
		b.WriteString("\n[" + words.Shorten(line, maxCondition) + "]")
	}
	if e.Shortage != "" {
		b.WriteString("\n" + e.Shortage)
	}
	for i, r := range e.Reasons {
		switch i {
		case 0:
			b.WriteString("\n")
		case maxReasons:
			fmt.Fprintf(&b, "; and %d more", len(e.Reasons)-maxReasons)
			return b.String()
		default:
			b.WriteString("; ")
		}
		b.WriteString(r.String())
	}
	return b.String()
}

func (r Reason) String() string {
	return words.Count(r.Nodes, "node") + ": " + r.Text
}

// explain filters the nodes again, after all of them were rejected, and collects the reasons.
func (p *Policy) explain(nodes []*Node, q *query) error {
	if p.noneHealthy(nodes) {
		return &UnplaceableError{Summary: noHealthyNode}
	}
	stages := append(slices.Clone(p.filters), filter(p.resources))
	counts := make(map[string]int)
	var short []*Node // nodes that passed all filters, but lack resources
	last := 0         // index of the stage that rejected the last node
	for _, n := range nodes {
		at := slices.IndexFunc(stages, func(f filter) bool { return !f.admits(n, q) })
		counts[stages[at].reason(n, q)]++
		last = max(last, at)
		if at == len(p.filters) {
			short = append(short, n)
		}
	}

	e := &UnplaceableError{Summary: unplaceable, Reasons: byFrequency(counts)}
	for _, f := range stages[:last+1] {
		if entries := f.conditions(q); len(entries) > 0 {
			e.Conditions = append(e.Conditions, strings.Join(entries, " "))
		}
	}
	if len(short) > 0 {
		e.Shortage = p.resources.shortage(short, q)
	}
	return e
}

func (p *Policy) noneHealthy(nodes []*Node) bool {
	return slices.Contains(p.filters, filter(healthFilter{})) &&
		!slices.ContainsFunc(nodes, func(n *Node) bool { return healthFilter{}.admits(n, nil) })
}

func byFrequency(counts map[string]int) []Reason {
	reasons := make([]Reason, 0, len(counts))
	for text, nodes := range counts {
		reasons = append(reasons, Reason{Text: text, Nodes: nodes})
	}
	slices.SortFunc(reasons, func(a, b Reason) int {
		return cmp.Or(cmp.Compare(b.Nodes, a.Nodes), strings.Compare(a.Text, b.Text))
	})
	return reasons
}

// truncate shortens a value from the user for a reason.
func truncate(s string) string { return words.Shorten(s, maxShown) }

func quoted(s string) string { return strconv.Quote(truncate(s)) }
