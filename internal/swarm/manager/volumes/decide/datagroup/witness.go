package datagroup

import (
	"cmp"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// FailsOver reports whether a service asks for an automatic failover with the label skep.failover.
func FailsOver(s *swarmv1.Service) bool { return skeplabel.FailsOver(s.GetSpec().GetAnnotations()) }

// LeaseLength returns localvolume.Lease.Length for the data of some services. The shortest one counts.
func LeaseLength(services ...*swarmv1.Service) (length time.Duration) {
	var shortest time.Duration
	for _, s := range services {
		own := skeplabel.FailoverWaitOf(s.GetSpec().GetAnnotations())
		if effective := cmp.Or(own, localvolume.LeaseTime); FailsOver(s) && (shortest == 0 || effective < shortest) {
			shortest = effective
			length = own
		}
	}
	return length
}

// CheckLeaseSupport returns an error if one of some nodes cannot take part in a lease.
func CheckLeaseSupport(v *store.View, nodeIDs ...string) error {
	if err := CheckLeaseVersions(v, nodeIDs...); err != nil {
		return err
	}
	return CheckLeaseNetworks(v, nodeIDs...)
}

// CheckLeaseVersions returns an error if skep is too old on one of some nodes.
func CheckLeaseVersions(v *store.View, nodeIDs ...string) error {
	for _, id := range nodeIDs {
		if n := v.Nodes.Get(id); extension.IsTooOld(n) {
			return records.Conflict("%v", compat.TooOld(localvolume.NodeOf(n).String()))
		}
	}
	return nil
}

// CheckLeaseNetworks returns an error if one of some nodes lacks the overlay networks through which a witness vouches.
func CheckLeaseNetworks(v *store.View, nodeIDs ...string) error {
	for _, id := range nodeIDs {
		n := v.Nodes.Get(id)
		if n != nil && !extension.CapabilitiesOf(n.GetDescription()).Networks {
			return records.Conflict("node %s has no overlay networks; its log says why", localvolume.NodeOf(n))
		}
	}
	return nil
}

// IsNeededForMajority reports whether the swarm can have no leader without a node, even if all others are up.
func IsNeededForMajority(v *store.View, nodeID string) bool {
	const enough = 3
	isManager := v.Nodes.Get(nodeID).GetRole() == swarmv1.NodeRole_MANAGER
	return isManager && len(slices.Collect(v.Nodes.ByRole(swarmv1.NodeRole_MANAGER))) < enough
}

// lease returns the lease under which the group's home holds all its data, or nil.
func (g *Group) lease() *localvolume.Lease {
	var l *localvolume.Lease
	for _, r := range g.Records {
		if records.IsOnlyReserved(r) {
			continue
		}
		l = cmp.Or(l, records.LeaseOf(g.view, r.Name))
		if l == nil || l.Home.ID != r.Node.ID || !slices.Contains(l.Volumes, r.Name) {
			return nil
		}
	}
	return l
}

// StandbyOn returns the ID of the standby that a move of the group to a node uses, or "".
func (g *Group) StandbyOn(nodeID string) string {
	if l := g.lease(); l != nil && l.Witness.ID == nodeID {
		return l.Standby
	}
	return ""
}
