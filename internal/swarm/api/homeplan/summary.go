package homeplan

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// countMachines says how many machines the stack cannot do without, and names the move after which it needs only one.
func (p *planner) countMachines() {
	var homes []localvolume.Node
	for _, d := range p.data {
		isKnown := slices.ContainsFunc(homes, func(n localvolume.Node) bool { return n.ID == d.home.ID })
		if len(d.services) > 0 && !d.isPerReplica && !isKnown {
			homes = append(homes, d.home)
		}
	}
	isUnknown := func(n localvolume.Node) bool { return n.ID == "" }
	switch target := volumes.HomesOf(p.View, p.users, p.Stack).Target; {
	case len(homes) == 0, slices.ContainsFunc(homes, isUnknown):
	case len(homes) == 1:
		p.note("the stack needs 1 machine: %s, the home of its data", homes[0])
	case target == "":
		p.note("the stack needs each of %d machines for its data: %s", len(homes), nodeList(homes))
	default:
		p.warn("the stack needs each of %d machines for its data: %s. To need only one: skep volume move --stack %s %s",
			len(homes), nodeList(homes), p.Stack, target)
	}
}

// reportCopies names the data that will have no standby.
func (p *planner) reportCopies() {
	asks := func(s *swarmv1.Service) bool { return skeplabel.StandbyOf(s.GetSpec().GetAnnotations()) > 0 }
	nodes := slices.Collect(p.View.Nodes.All())
	var unprotected []string
	for _, d := range p.data {
		suitable := slices.DeleteFunc(slices.Clone(nodes), func(n *swarmv1.Node) bool { return !suits(n, d.services...) })
		switch isAsked := slices.ContainsFunc(d.writers, asks); {
		case isAsked && len(suitable) < 2:
			p.warn("%s gets no standby until a second node meets the constraints of its services", d.name)
		case !isAsked && volumes.StandbyOf(p.View, d.name) != nil && len(d.writers) > 0 && !slices.ContainsFunc(p.Planned, asks):
			p.warn("the standby of %s is removed, since the files no longer ask for one", d.name)
		case !isAsked && len(suitable) > 1 && slices.ContainsFunc(d.writers, waits):
			unprotected = append(unprotected, d.name)
		}
	}
	if len(unprotected) > 0 {
		p.note("no other machine has a copy of %s; to keep one, add x-skep: {standby: 1m}", words.List(unprotected))
	}
}
