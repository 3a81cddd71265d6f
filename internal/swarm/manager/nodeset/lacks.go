package nodeset

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/docker/go-units"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/fit"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Lacks describes why a node of the set cannot run another task of the group. The result is empty exactly if
// [Set.Fits] holds. Unlike [Set.ExplainOn], Lacks goes on after the first reason.
func (s *Set) Lacks(g *Group, nodeID string) (all []fit.Lack) {
	n := s.nodes[nodeID]
	addIf := func(isLacking bool, kind fit.Kind, needs, has string) {
		if isLacking {
			all = append(all, fit.Lack{Kind: kind, Needs: needs, Has: has})
		}
	}
	addIf(!n.ready, fit.Other, "a node that is ready", lower(n.object.GetStatus().GetState()))
	availability := tasks.Availability(n.object)
	addIf(availability != swarmv1.NodeSpec_ACTIVE && !g.attachment, fit.Availability, "an active node", lower(availability))
	for _, text := range g.expressions {
		set, _ := constraint.Parse([]string{text}) // after an error no node matches
		kind := fit.Constraint
		if constraint.IsOnNodeLabel(text) {
			kind = fit.NodeLabel
		}
		addIf(!set.Match(n.object), kind, constraint.Canonical(text), cmp.Or(constraint.Attribute(text, n.object), "not set"))
	}
	unconstrained := *g
	unconstrained.constraints = constraint.Set{}
	platform := n.object.GetDescription().GetPlatform()
	switch why := unconstrained.check(n.object); why {
	case plugins:
		addIf(true, fit.Other, "the "+g.MissingPlugin(n.object), "not installed")
	case platforms:
		addIf(true, fit.Other, "a platform of its image", platform.GetOs()+"/"+platform.GetArchitecture())
	default:
		addIf(why != fits, fit.Other, "a node that supports its settings", extension.RefusalText(why.kind()))
	}
	for _, p := range g.claim.Ports {
		key, ok := hostPort(p)
		addIf(ok && n.ports[key] > 0, fit.Other, fmt.Sprintf("the port %d/%s", key.number, lower(key.protocol)), "in use")
	}
	here := s.tasksOf(g.service, n)
	addIf(g.most > 0 && here >= g.most, fit.Other, fmt.Sprintf("at most %d per node", g.most), fmt.Sprint(here, " already"))
	addIf(g.volumes, fit.Other, "a cluster volume", "not supported")
	return append(all, g.resourceLacks(n)...)
}

// resourceLacks describes why Group.hasRoom does not hold.
func (g *Group) resourceLacks(n *node) (all []fit.Lack) {
	compare := func(name string, wanted, free, total int64, format func(float64) string) {
		if free = max(free, 0); wanted > free {
			has := format(float64(free)) + " of " + format(float64(total)) + " unreserved"
			all = append(all, fit.Lack{Kind: fit.Resources, Needs: format(float64(wanted)) + " " + name, Has: has, Free: free})
		}
	}
	compare("CPUs", g.claim.CPU, n.cpu-n.usedCPU, n.cpu, func(nanos float64) string { return fmt.Sprint(nanos / 1e9) })
	compare("of memory", g.claim.Memory, n.memory-n.usedMemory, n.memory, units.BytesSize)
	for _, r := range g.generic {
		asked, amount := n.asked(r)
		name := strings.TrimSpace(asked.kind + " " + asked.name)
		compare(name, amount, n.free(asked), n.total(asked), func(count float64) string { return fmt.Sprint(count) })
	}
	return all
}

func lower(value fmt.Stringer) string { return strings.ToLower(value.String()) }
