package datagroup

import (
	"cmp"
	"maps"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file decides which nodes may have the standby of a protection.

// getsNoLease reports whether the node of a standby rules out the automatic failover that was asked for.
func (p *Protection) getsNoLease(s *localvolume.Standby) bool {
	return p.FailsOver() && (IsNeededForMajority(p.view, s.Node.ID) || CheckLeaseSupport(p.view, s.Node.ID) != nil)
}

// Options returns the standbys that the next round may go to, or the reason why there is no round now. If there are several,
// the scheduler chooses. A new standby has no ID.
//
// A standby keeps its node until it is stale or drained, so that a reboot does not cause a copy of all data. It also changes
// to a former home that has returned, and to another node if its own could no longer run the replicas.
func (p *Protection) Options(v *store.View, now time.Time) (options []*localvolume.Standby, obstacle string) {
	names := slices.Sorted(maps.Keys(p.Tokens()))
	if len(names) == 0 {
		return nil, p.Records[0].Name + " has not been created yet"
	}
	for _, item := range stackdata.Of(v, p.Followers) {
		if item.Unreadable.Reason != "" && p.Has(item.Name) {
			return nil, "skep cannot copy " + item.Name + ": " + item.Unreadable.Reason
		}
	}
	// If data in use is lost or in doubt, the rest keeps its copy of the same moment.
	isSettled := func(name string) bool {
		return len(p.users[name]) == 0 || records.Get(v, name).State == localvolume.Placed
	}
	for _, s := range p.Standbys {
		names = append(names, slices.DeleteFunc(records.WithoutAbandoned(v, s).Volumes(), isSettled)...)
	}
	if why := stackdata.WhyAway(v, names); why != "" {
		return nil, why
	}
	if len(p.Standbys) > 0 && !p.Standbys[0].Time.IsZero() && !p.IsStale(p.Standbys[0], now) {
		n := v.Nodes.Get(p.Standbys[0].Node.ID)
		isLeaving := tasks.Availability(n) == swarmv1.NodeSpec_DRAIN && !tasks.NodeKeepsData(n)
		if n != nil && !isLeaving && !p.getsNoLease(p.Standbys[0]) && p.CheckConstraints(n) == nil {
			return p.optionsBeside(n, now)
		}
	}
	return p.bestCandidates(now)
}

// optionsBeside is Options for a standby that is up to date on a node.
func (p *Protection) optionsBeside(n *swarmv1.Node, now time.Time) (options []*localvolume.Standby, obstacle string) {
	if err := p.checkReceiver(n); err != nil {
		return nil, err.Error()
	}
	if former := p.betterFormerHome(n, now); former != nil {
		return []*localvolume.Standby{former}, ""
	}
	if p.checkRoom(n, nil, p.demandsBefore(n)...) != nil {
		if others, _ := p.bestCandidates(now); len(others) > 0 {
			return others, ""
		}
	}
	// Even without room for the replicas, the copy is worth having.
	return []*localvolume.Standby{p.standbyOn(n, now)}, ""
}

// Interim returns the standby that gets rounds while next is being made on another node, or nil.
func (p *Protection) Interim(next *localvolume.Standby) *localvolume.Standby {
	if next == nil || len(p.renewable) == 0 || p.renewable[0] != p.Standbys[0] {
		return nil
	}
	newest := p.Standbys[0]
	if newest == next || newest.Time.IsZero() || !newest.Unfit.IsZero() || p.checkReceiver(p.view.Nodes.Get(newest.Node.ID)) != nil {
		return nil
	}
	return newest
}

// betterFormerHome returns a standby on a node that the data has moved away from, if that node would have fewer homes after
// a failover than the present node of the standby. After a reboot, it has none, and needs only the changes.
func (p *Protection) betterFormerHome(present *swarmv1.Node, now time.Time) *localvolume.Standby {
	for _, left := range p.Records[0].Mountable() {
		n := p.view.Nodes.Get(left.Node.ID)
		if left.Origin != localvolume.Moved || left.Declined || n == present || p.checkReceiver(n) != nil {
			continue
		}
		s := p.standbyOn(n, now)
		hasFullDisk := extension.DiskOf(n.GetDescription()) != extension.DiskOK
		if hasFullDisk || p.getsNoLease(s) || p.checkMounts(n) != nil || p.checkRoom(n, nil, p.demandsBefore(n)...) != nil {
			continue
		}
		homes := HomesByNode(&stackdata.Data{View: p.view, Users: p.users})
		coming := p.comingWith()
		if len(homes[n.GetId()])+coming[n.GetId()] < len(homes[present.GetId()])+coming[present.GetId()] {
			return s
		}
	}
	return nil
}

// HomesByNode returns the stacks, and the services outside of stacks, that have data in use on each node, by its ID. Each is
// given by one of its records.
func HomesByNode(data *stackdata.Data) map[string][]*localvolume.Record {
	homes := map[string][]*localvolume.Record{}
	for _, name := range slices.Sorted(maps.Keys(data.Users)) {
		r := records.GetOrNew(data.View, name)
		hasSameOwner := func(other *localvolume.Record) bool {
			return cmp.Or(other.Stack, other.Owner) == cmp.Or(r.Stack, r.Owner)
		}
		if home := nextHome(r); r.State == localvolume.Placed && r.Owner != "" && !slices.ContainsFunc(homes[home], hasSameOwner) {
			homes[home] = append(homes[home], r)
		}
	}
	return homes
}

// comingWith counts the standbys of the other data at the same home, by the ID of their node. They would take over together.
// Of a standby that is changing its node, it counts the new one.
func (p *Protection) comingWith() map[string]int {
	coming := map[string]int{}
	for _, other := range p.all {
		if other == p || other.Home().ID != p.Home().ID || len(other.Standbys) == 0 {
			continue
		}
		latest := slices.MaxFunc(other.Standbys, func(a, b *localvolume.Standby) int { return a.Created.Compare(b.Created) })
		coming[latest.Node.ID]++
	}
	return coming
}

// demandsBefore returns the demands that would get their room on a node before the protected data, if its home were lost.
func (p *Protection) demandsBefore(n *swarmv1.Node) (earlier []*Demand) {
	for _, c := range p.demands {
		isOwn := slices.ContainsFunc(c.Lease.Volumes, p.Has)
		if isOwn && c.NodeID == n.GetId() {
			break
		}
		if !isOwn && c.Lease.Home.ID == p.Home().ID {
			earlier = append(earlier, c)
		}
	}
	return earlier
}

// bestCandidates is Options for a standby that may go to any node.
func (p *Protection) bestCandidates(now time.Time) (options []*localvolume.Standby, obstacle string) {
	candidates, obstacle := p.candidates(now)
	if len(candidates) == 0 {
		return nil, "no other node can run the replica" + obstacle
	}
	best := slices.MinFunc(candidates, p.compare)
	options = slices.DeleteFunc(candidates, func(s *localvolume.Standby) bool { return p.compare(s, best) > 0 })
	// Of the nodes that the scheduler finds equal, it takes the first. That is one which the data has moved away from, because
	// it needs only the changes, or else the one with the hostname after the home's.
	lacksCopy := func(s *localvolume.Standby) bool {
		left := p.Records[0].CopyOn(s.Node.ID)
		return left == nil || left.Origin != localvolume.Moved
	}
	home := p.Home().Hostname
	slices.SortFunc(options, func(a, b *localvolume.Standby) int {
		return cmp.Or(lists.CompareBools(lacksCopy(a), lacksCopy(b)),
			lists.CompareBools(a.Node.Hostname < home, b.Node.Hostname < home), cmp.Compare(a.Node.Hostname, b.Node.Hostname))
	})
	return options, ""
}

// compare orders two standbys by what the scheduler does not know: past failures, the lease, and the data that is there already.
func (p *Protection) compare(a, b *localvolume.Standby) int {
	// A node that lacks a mount is better than none: a user can provide that later, but not the data.
	lacksMount := func(s *localvolume.Standby) bool { return p.checkMounts(p.view.Nodes.Get(s.Node.ID)) != nil }
	return cmp.Or(a.Unfit.Compare(b.Unfit), lists.CompareBools(lacksMount(a), lacksMount(b)),
		lists.CompareBools(p.getsNoLease(a), p.getsNoLease(b)),
		b.Time.Compare(a.Time), lists.CompareBools(a.ID == "", b.ID == ""))
}

// Bundle returns the protected data as it would need a home on the node of one of some standbys.
func (p *Protection) Bundle(options []*localvolume.Standby) *Bundle {
	b := BundleOf(p.view, localvolume.Load{Names: records.NamesOf(p.Records)}, p.Followers)
	for _, u := range b.users {
		b.Stack = cmp.Or(b.Stack, localvolume.HomeStack(u.Service, u.Mount))
	}
	b.Coming = p.comingWith()
	b.Preferred = nil
	b.Candidates = nil
	for _, s := range options {
		b.Candidates = append(b.Candidates, p.view.Nodes.Get(s.Node.ID))
	}
	return b
}

// candidates returns a standby for each suitable node, and the reason why one of the others is not suitable.
func (p *Protection) candidates(now time.Time) (all []*localvolume.Standby, example string) {
	for n := range p.view.Nodes.All() {
		switch err := p.checkStandby(n, p.demandsBefore(n)...); {
		case n.GetId() == p.Home().ID:
		case err != nil:
			example = ": " + err.Error()
		default:
			all = append(all, p.standbyOn(n, now))
		}
	}
	return all, example
}

// standbyOn returns the newest standby on a node that a round may go to, or else a new one.
func (p *Protection) standbyOn(n *swarmv1.Node, now time.Time) *localvolume.Standby {
	if i := slices.IndexFunc(p.renewable, func(s *localvolume.Standby) bool { return s.Node.ID == n.GetId() }); i >= 0 {
		return p.renewable[i]
	}
	return &localvolume.Standby{Node: localvolume.NodeOf(n), Tokens: p.Tokens(), Created: now}
}

// checkStandby returns an error if a node cannot get the standby of the group. The earlier demands get their room first.
func (g *Group) checkStandby(n *swarmv1.Node, earlier ...*Demand) error {
	if err := g.checkReceiver(n); err != nil {
		return err
	}
	return g.checkRoom(n, nil, earlier...)
}

// LeftCopy is a copy of a volume that a move has left.
type LeftCopy struct {
	Volume string
	localvolume.Copy
}

// LeftCopies returns the copies that skep removes once the protected data has a complete standby. They are unchanged since their
// move, as far as the records know.
//
// A directory stays, because it may be part of a user's project. So does the copy on a node that takes no tasks now: it may yet
// become the standby.
func (p *Protection) LeftCopies() (all []LeftCopy) {
	for _, r := range p.Records {
		for _, c := range r.Copies {
			n := p.view.Nodes.Get(c.Node.ID)
			isSettled := c.Origin == localvolume.Moved && c.LastChange != 0 && !c.Requested && c.Token == ""
			isVolume := c.Place == r.Name && !localvolume.IsDirectory(r.Name)
			canRemove := p.checkReceiver(n) == nil
			if isSettled && isVolume && canRemove && len(records.Occupants(p.view, c.Node.ID, r.Name)) == 0 {
				all = append(all, LeftCopy{r.Name, c})
			}
		}
	}
	return all
}
