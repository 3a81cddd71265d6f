package statusreport

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/swarm/ops/doctor"
)

// addFindings gives each stack of a status its faults and its advice.
func addFindings(status *swarmstatus.Status, facts *doctor.SwarmFacts) {
	index := indexStacks(status.Stacks, facts.View)
	for _, n := range status.Nodes {
		for stack, faults := range index.divide(facts.Consequences[n.ID]) {
			stack.Faults = append(stack.Faults, absenceFaults(n, faults)...)
		}
	}
	for stack, faults := range index.divide(status.Faults) {
		stack.Faults = append(stack.Faults, faults...)
	}
	for stack, advice := range index.divide(status.Advice) {
		stack.Advice = advice
	}
}

// stackIndex has stacks by the owners that findings name: the stack itself, its services, and the volumes that they write to.
type stackIndex map[string]*swarmstatus.Stack

func indexStacks(stacks []swarmstatus.Stack, v *store.View) stackIndex {
	index := stackIndex{}
	for i, stack := range stacks {
		if !stack.IsService {
			index[finding.OfStack(stack.Name)] = &stacks[i]
		}
		for _, s := range stack.Services {
			index[finding.OfService(s.Name)] = &stacks[i]
		}
	}
	for r := range records.All(v) {
		index[finding.OfVolume(r.Name)] = index[finding.OfService(r.Owner)]
	}
	return index
}

// divide returns the findings that concern each stack, in their order.
func (index stackIndex) divide(all []finding.Finding) map[*swarmstatus.Stack][]finding.Finding {
	byStack := map[*swarmstatus.Stack][]finding.Finding{}
	for _, f := range all {
		concerned := map[*swarmstatus.Stack]bool{}
		for _, owner := range slices.Concat(f.Owners, []string{f.Scope.Owner}) {
			if stack := index[owner]; stack != nil && !concerned[stack] {
				concerned[stack] = true
				byStack[stack] = append(byStack[stack], f)
			}
		}
	}
	return byStack
}

// absenceFaults returns the faults of a stack that lacks a node. A consequence that names other stacks too stays apart from
// the stack's own ones, so that Limit can remove it.
func absenceFaults(n swarmstatus.Node, consequences []finding.Finding) (all []finding.Finding) {
	var own []finding.Finding
	for _, f := range consequences {
		if f.Scope.Owner == "" {
			all = append(all, absenceOf(n, f))
		} else {
			own = append(own, f)
		}
	}
	if len(own) > 0 {
		all = slices.Insert(all, 0, absenceOf(n, own...))
	}
	return all
}

// absenceOf returns one fault for some consequences of a node's absence. It has the scope of the first one.
func absenceOf(n swarmstatus.Node, consequences ...finding.Finding) finding.Finding {
	causes := []string{fmt.Sprintf("Node %s is %s.", n.Hostname, n.State.Text)}
	var remedies []string
	for _, f := range consequences {
		causes = append(causes, f.Cause)
		if f.Remedy != "" {
			remedies = lists.AppendNew(remedies, f.Remedy)
		}
	}
	return finding.Finding{
		Check: consequences[0].Check, Scope: consequences[0].Scope, Node: n.Hostname, Subject: finding.OfNode(n.ID),
		Cause: words.Printable(strings.Join(causes, " ")), Remedy: words.Printable(strings.Join(remedies, " ")),
	}
}
