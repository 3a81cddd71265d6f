package nodeset

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skep/skep/internal/swarm/model/extension"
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
	boundPorts
	readSocket
	constraints
	socket
	platforms
	ports
	replicas
	volumes
	reasons // number of reasons
)

// causes maps the reasons to the causes that tasks show.
var causes = [reasons]extension.Cause{
	unavailable: extension.NodesUnavailable,
	resources:   extension.InsufficientResources,
	plugins:     extension.MissingPlugin,
	runOptions:  extension.NoRunOptions,
	boundPorts:  extension.NoBoundPorts,
	readSocket:  extension.NoReadSocket,
	constraints: extension.ConstraintsNotMet,
	socket:      extension.NoClusterSocket,
	platforms:   extension.UnsupportedPlatform,
	ports:       extension.HostPortInUse,
	replicas:    extension.MaxReplicasPerNode,
	volumes:     extension.NoClusterVolumes,
}

// Refusal contains the number of nodes for each reason why a task cannot be placed.
type Refusal struct {
	counts [reasons]int
}

// Explain checks all nodes and returns the reasons why they cannot run a task of the group.
func (s *Set) Explain(g *Group) Refusal {
	var r Refusal
	for _, n := range s.nodes {
		if n.object != nil {
			r.counts[s.check(g, n)]++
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
			parts = append(parts, nodes+" "+causes[why].Refusal())
		} else {
			parts = append(parts, causes[why].Refusal()+" on "+nodes)
		}
	}
	return extension.NoSuitableNodeMessage(strings.Join(parts, "; "))
}

// Reason returns the most frequent reason without the number of nodes, or "" if there is none.
func (r Refusal) Reason() string {
	if order := r.order(); len(order) > 0 {
		return causes[order[0]].Refusal()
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

// MatchesMessage reports whether an earlier message still mentions the most frequent reason. Its numbers
// of nodes may be outdated.
func (r Refusal) MatchesMessage(text string) bool {
	if order := r.order(); len(order) > 0 {
		return causes[order[0]].MentionedIn(text)
	}
	return text == r.Error()
}

// MayBeOutdated reports whether the most frequent reason may apply to no node after a number of changes of nodes.
// That reason has at least an equal share of the nodes, so fewer changes cannot make it untrue.
func (r Refusal) MayBeOutdated(changes int) bool {
	nodes := 0
	for _, count := range r.counts {
		nodes += count
	}
	return changes > 0 && changes*int(reasons-unavailable) >= nodes
}
