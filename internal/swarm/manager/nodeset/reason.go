package nodeset

import (
	"fmt"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// reason is the result of checking a node. A refusal has the number of its kind of cause.
type reason uint8

const (
	unknown reason = iota
	fits

	unavailable = reason(swarmv1.Cause_NODES_UNAVAILABLE)
	resources   = reason(swarmv1.Cause_INSUFFICIENT_RESOURCES)
	plugins     = reason(swarmv1.Cause_MISSING_PLUGIN)
	runOptions  = reason(swarmv1.Cause_NO_RUN_OPTIONS)
	boundPorts  = reason(swarmv1.Cause_NO_BOUND_PORTS)
	readSocket  = reason(swarmv1.Cause_NO_READ_SOCKET)
	constraints = reason(swarmv1.Cause_CONSTRAINTS_NOT_MET)
	socket      = reason(swarmv1.Cause_NO_CLUSTER_SOCKET)
	platforms   = reason(swarmv1.Cause_UNSUPPORTED_PLATFORM)
	ports       = reason(swarmv1.Cause_HOST_PORT_IN_USE)
	replicas    = reason(swarmv1.Cause_MAX_REPLICAS_PER_NODE)
	volumes     = reason(swarmv1.Cause_NO_CLUSTER_VOLUMES)
	tmpfsOwner  = reason(swarmv1.Cause_NO_TMPFS_OWNER)

	reasons = tmpfsOwner + 1 // the size of a table with an entry for each reason
)

func (why reason) kind() swarmv1.Cause_Kind { return swarmv1.Cause_Kind(why) }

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

// Wait returns the refusal for the status of a task, with the most frequent reason first.
func (r Refusal) Wait() extension.Wait {
	var parts []string
	var refusals []*swarmv1.Cause_Refusal
	for _, why := range r.order() {
		refusals = append(refusals, &swarmv1.Cause_Refusal{Kind: why.kind(), Nodes: int32(r.counts[why])})
		nodes := fmt.Sprintf("%d nodes", r.counts[why])
		if r.counts[why] == 1 {
			nodes = "1 node"
		}
		if why == unavailable {
			parts = append(parts, nodes+" "+extension.RefusalText(why.kind()))
		} else {
			parts = append(parts, extension.RefusalText(why.kind())+" on "+nodes)
		}
	}
	return extension.NoNodeWait(strings.Join(parts, "; "), "", refusals...)
}

// Error returns the text of Wait.
func (r Refusal) Error() string { return r.Wait().Text }

// Reason returns the most frequent reason without the number of nodes, or "" if there is none.
func (r Refusal) Reason() string {
	return extension.RefusalText(r.Wait().Cause.MainKind())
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

// Matches reports whether an earlier wait still has the most frequent reason. Its numbers of nodes may be outdated.
func (r Refusal) Matches(earlier extension.Wait) bool {
	if order := r.order(); len(order) > 0 {
		isMain := func(known *swarmv1.Cause_Refusal) bool { return known.GetKind() == order[0].kind() }
		return slices.ContainsFunc(earlier.Cause.GetRefusals(), isMain)
	}
	return earlier.SameText(r.Wait())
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
