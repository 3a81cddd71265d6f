package volumes

import (
	"cmp"
	"maps"
	"slices"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file decides which data is served under a lease. docs/design/failover.md has the rules and their argument.

// Leases returns all leases. The caller may modify them.
func Leases(v *store.View) []*localvolume.Lease {
	return listJSON[localvolume.Lease](v, localvolume.LeaseKind)
}

// LeaseOf returns the lease of a volume, or nil. No volume has two.
func LeaseOf(v *store.View, volume string) *localvolume.Lease {
	for _, l := range Leases(v) {
		if slices.Contains(l.Volumes, volume) {
			return l
		}
	}
	return nil
}

// failsOver reports whether a service has the label skep.failover=auto.
func failsOver(s *swarmv1.Service) bool { return skeplabel.FailsOver(s.GetSpec().GetAnnotations()) }

// WantedLeases returns the leases that should exist, without IDs and states. obstacles says by volume why data that
// asks for an automatic failover can have no lease.
func WantedLeases(v *store.View) (wanted []*localvolume.Lease, obstacles map[string]error) {
	if !slices.ContainsFunc(slices.Collect(v.Services.Unordered()), failsOver) {
		return nil, nil
	}
	users, obstacles := Users(v), map[string]error{}
	for _, s := range Standbys(v) {
		l, writers := leaseFor(v, users, s)
		if !slices.ContainsFunc(writers, failsOver) {
			continue
		}
		isWanted, obstacle := decideLease(v, l, writers)
		if isWanted {
			wanted = append(wanted, l)
		}
		for _, name := range l.Volumes {
			obstacles[name] = obstacle
		}
	}
	return wanted, obstacles
}

// decideLease reports whether a lease should exist, and what prevents an automatic failover of its data.
//
// CheckLeaseRenewal protects only a home that is alive. So it does not end a lease that the home has confirmed: the home
// may be dead, and a user may have demoted or removed it for that reason. The failover controller ends such a lease once
// the home has answered.
func decideLease(v *store.View, l *localvolume.Lease, writers []*swarmv1.Service) (isWanted bool, obstacle error) {
	if err := checkLease(v, l, writers); err != nil {
		return false, err
	}
	obstacle = CheckLeaseRenewal(v, l)
	stored := LeaseOf(v, l.Volumes[0])
	switch {
	case stored == nil, !stored.HasSameTerms(l), stored.State == localvolume.Offered:
		return obstacle == nil, obstacle
	case stored.IsRevoked():
		return true, nil
	default:
		return true, obstacle
	}
}

// FailoverObstacles has an entry for each volume with a standby that asks for an automatic failover. The entry says why
// it would not get one, or is nil. A standby that is stale, or on a node that is down, is reported elsewhere.
func FailoverObstacles(v *store.View) map[string]error {
	_, obstacles := WantedLeases(v)
	for name, err := range obstacles {
		l, s := LeaseOf(v, name), StandbyOf(v, name)
		if err != nil || l == nil || !tasks.NodeKeepsTasks(v.Nodes.Get(s.Node.ID)) {
			continue
		}
		if why := cmp.Or(l.Error, s.ImageError); why != "" {
			obstacles[name] = unmet("%s", why)
		}
	}
	return obstacles
}

// leaseFor returns a lease for the data of which s has the newest copy, and the services that write to it or own it.
func leaseFor(v *store.View, users map[string][]*User, s *localvolume.Standby) (*localvolume.Lease, []*swarmv1.Service) {
	l := &localvolume.Lease{Standby: s.ID, Witness: s.Node}
	var writers []*swarmv1.Service
	for _, name := range s.Volumes() {
		r, newest := Get(v, name), StandbyOf(v, name)
		if newest == nil || newest.ID != s.ID || r.State != localvolume.Placed || r.Unverified {
			continue
		}
		if r.Node.ID == s.Node.ID || r.Node.ID != cmp.Or(l.Home, r.Node).ID {
			continue
		}
		l.Home, l.Volumes = r.Node, append(l.Volumes, name)
		for _, u := range users[name] {
			if isFollower(u, r) && (u.Mount.Writes || asksForStandby(u, r)) {
				writers = appendNew(writers, u.Service)
			}
		}
	}
	return l, writers
}

// checkLease returns an error if a lease would not make a failover safe.
func checkLease(v *store.View, l *localvolume.Lease, writers []*swarmv1.Service) error {
	for _, s := range writers {
		if standbyInterval(s) > 0 && !failsOver(s) {
			return unmet("service %s shares the standby; give it the label %s=auto, too", nameOf(s), skeplabel.Failover)
		}
	}
	for _, t := range tasksUnder(v, l) {
		if why := WhyUnfenceable(v, t.GetSpec(), t.GetServiceAnnotations()); why != "" {
			return unmet("service %s cannot be fenced: %s", t.GetServiceAnnotations().GetName(), why)
		}
	}
	return checkLeaseReleases(v, l.Home.ID, l.Witness.ID)
}

// CheckLeaseRenewal returns an error if a single fault could end all renewals of a lease, and so stop its home for
// nothing, or could prevent the failover.
func CheckLeaseRenewal(v *store.View, l *localvolume.Lease) error {
	for _, n := range []localvolume.Node{l.Home, l.Witness} {
		if IsNeededForMajority(v, n.ID) {
			return unmet("the managers have no majority without %s; make three nodes managers with docker node promote", n)
		}
	}
	return checkLeaseNetworks(v, l.Home.ID, l.Witness.ID)
}

// CheckLeaseSupport returns an error if a manager, or one of some nodes, cannot take part in a lease.
func CheckLeaseSupport(v *store.View, nodeIDs ...string) error {
	if err := checkLeaseReleases(v, nodeIDs...); err != nil {
		return err
	}
	return checkLeaseNetworks(v, nodeIDs...)
}

// checkLeaseReleases returns an error if a manager, or one of some nodes, runs a release that ignores leases.
func checkLeaseReleases(v *store.View, nodeIDs ...string) error {
	for n := range v.Nodes.All() {
		isNamed := slices.Contains(nodeIDs, n.GetId())
		isManager := n.GetRole() == swarmv1.NodeRole_MANAGER && n.GetDescription() != nil
		if (isNamed || isManager) && !extension.CapabilitiesOf(n.GetDescription()).Leases {
			return unmet("skep on %s is too old for an automatic failover; upgrade it first", localvolume.NodeOf(n))
		}
	}
	return nil
}

// checkLeaseNetworks returns an error if one of some nodes lacks the overlay networks through which a witness vouches.
func checkLeaseNetworks(v *store.View, nodeIDs ...string) error {
	for _, id := range nodeIDs {
		n := v.Nodes.Get(id)
		if n != nil && !extension.CapabilitiesOf(n.GetDescription()).Networks {
			return unmet("node %s has no overlay networks; its log says why", localvolume.NodeOf(n))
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

// WhyUnfenceable says why a task's packets do not pass the filter of a network namespace of its own, or returns "".
func WhyUnfenceable(v *store.View, spec *swarmv1.TaskSpec, service *swarmv1.Annotations) string {
	for _, a := range spec.GetNetworks() {
		if a.GetTarget() == "host" || tasks.NetworkDriver(v.Networks.Find(a.GetTarget())) == "host" {
			return "it uses the host's network; publish its ports instead"
		}
	}
	if runtime := skeplabel.RunOf(service).Runtime(); !slices.Contains([]string{"", "runc", "crun", "nvidia"}, runtime) {
		return "its runtime " + runtime + " may bypass the kernel's packet filter"
	}
	return ""
}

// tasksUnder returns the tasks that may serve only under a lease: all that mount its data at the home, except readers
// that cannot be fenced.
func tasksUnder(v *store.View, l *localvolume.Lease) (all []*swarmv1.Task) {
	for _, name := range l.Volumes {
		for _, t := range Occupants(v, l.Home.ID, name) {
			m, _ := MountOf(v, t, name)
			if m.Writes || WhyUnfenceable(v, t.GetSpec(), t.GetServiceAnnotations()) == "" {
				all = appendNew(all, t)
			}
		}
	}
	return all
}

// LeasesFor returns what a node must know of the leases. v must have all that was committed before the node asked.
func LeasesFor(v *store.View, nodeID string) *skepv1.LeasesResponse {
	answer, free := new(skepv1.LeasesResponse), map[string]bool{}
	for t := range v.Tasks.ByNode(nodeID) {
		if tasks.Occupies(t) && tasks.Kept(t) && localvolume.MayHaveMounts(t) && !Displaced(v, t) {
			free[t.GetId()] = true
		}
	}
	for _, l := range Leases(v) {
		entry := &skepv1.Lease{Id: l.ID, Valid: l.State == localvolume.Offered || l.State == localvolume.Held}
		switch nodeID {
		case l.Witness.ID:
			entry.PeerId, answer.Witnessed = l.Home.ID, append(answer.Witnessed, entry)
		case l.Home.ID:
			entry.PeerId, answer.Held = l.Witness.ID, append(answer.Held, entry)
			for _, t := range tasksUnder(v, l) {
				entry.TaskIds = append(entry.TaskIds, t.GetId())
				delete(free, t.GetId())
			}
			isMoving := func(name string) bool { return cmp.Or(Get(v, name), &localvolume.Record{}).Move != nil }
			answer.Moving = answer.Moving || slices.ContainsFunc(l.Volumes, isMoving)
		}
	}
	// A node without leases starts tasks unasked. A former home must not: it may still have one from before the failover.
	for _, f := range Failovers(v) {
		if f.From.ID == nodeID && len(f.Copies) > 0 {
			answer.Witnessed = append(answer.Witnessed, &skepv1.Lease{Id: f.ID, PeerId: f.To.ID, Valid: false})
		}
	}
	answer.FreeTaskIds = slices.Sorted(maps.Keys(free))
	return answer
}

// lease returns the lease under which the group's home holds all its data, or nil.
func (g *Group) lease() *localvolume.Lease {
	var l *localvolume.Lease
	for _, r := range g.Records {
		if isOnlyReserved(r) {
			continue
		}
		l = cmp.Or(l, LeaseOf(g.view, r.Name))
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
