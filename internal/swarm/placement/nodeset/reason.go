package nodeset

import (
	"fmt"
	"slices"
	"strings"
)

// reason is the result of checking a node, in the order of the checks.
type reason uint8

const (
	unknown reason = iota
	fits
	unavailable
	resources
	plugins
	runOptions
	constraints
	platforms
	ports
	replicas
	volumes
	reasons // number of reasons
)

// NoSuitableNode begins the message of every Refusal.
const NoSuitableNode = "no suitable node"

// messages are worded like Docker's messages, which users know.
var messages = [reasons]string{
	unavailable: "not available for new tasks",
	resources:   "insufficient resources",
	plugins:     "missing plugin",
	runOptions:  "label skep.run not supported",
	constraints: "scheduling constraints not satisfied",
	platforms:   "unsupported platform",
	ports:       "host-mode port already in use",
	replicas:    "max replicas per node limit exceed",
	volumes:     "cluster volumes not supported",
}

// Refusal contains the number of nodes for each reason why a task cannot be placed.
type Refusal struct {
	counts [reasons]int
}

// Explain checks all nodes and returns the reasons why they cannot run a task of the group.
func (f *Set) Explain(g *Group) Refusal {
	var r Refusal
	for _, n := range f.nodes {
		if n.object != nil {
			r.counts[f.check(g, n)]++
		}
	}
	return r
}

// Error returns a message for users, with the most frequent reason first.
func (r Refusal) Error() string {
	var parts []string
	for _, why := range r.order() {
		nodes := fmt.Sprintf("%d nodes", r.counts[why])
		if r.counts[why] == 1 {
			nodes = "1 node"
		}
		if why == unavailable {
			parts = append(parts, nodes+" "+messages[why])
		} else {
			parts = append(parts, messages[why]+" on "+nodes)
		}
	}
	if parts == nil {
		return NoSuitableNode
	}
	return NoSuitableNode + " (" + strings.Join(parts, "; ") + ")"
}

// Reason returns the most frequent reason without the number of nodes, or "" if there is none.
func (r Refusal) Reason() string {
	if order := r.order(); len(order) > 0 {
		return messages[order[0]]
	}
	return ""
}

func (r Refusal) order() (order []reason) {
	for why := unavailable; why < reasons; why++ {
		if r.counts[why] > 0 {
			order = append(order, why)
		}
	}
	slices.SortStableFunc(order, func(a, b reason) int { return r.counts[b] - r.counts[a] })
	return order
}

// MatchesMessage reports whether text, an earlier message, still contains the most frequent reason. The
// numbers in it may be outdated.
func (r Refusal) MatchesMessage(text string) bool {
	if order := r.order(); len(order) > 0 {
		return strings.Contains(text, messages[order[0]])
	}
	return text == r.Error()
}
