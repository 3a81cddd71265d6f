package volumes

import (
	"cmp"
	"maps"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// Protection is the data that one standby should have: the parts that the services of a stack with the label
// skep.standby have at one home. A part has a protection of its own only while no node could take it with the others.
//
// A volume keeps its last complete copy while protections merge or split. A round replaces all content of a standby, so
// it never goes to a standby that is needed for other data. And a standby is removed only when each protection with a
// volume in it has a newer, complete one.
type Protection struct {
	*Group
	// Interval is the shortest one of its followers.
	Interval time.Duration
	// Standbys have some of the volumes, and the first has the newest data. There are several while the standby
	// changes its node, and while protections merge or split.
	Standbys []*localvolume.Standby

	// renewable are the Standbys that are not needed for other data.
	renewable []*localvolume.Standby
	// warning is a problem that does not stop the rounds, or empty.
	warning string
}

func standbyInterval(s *swarmv1.Service) time.Duration {
	return skeplabel.StandbyOf(s.GetSpec().GetAnnotations())
}

// asksForStandby reports whether u has the label skep.standby, and the volume is its own data.
func asksForStandby(u *User, r *localvolume.Record) bool {
	isOwn := u.Mount.NeedsHome && (mayMove(u.Mount, r) || u.Mount.IsDataPath)
	return isOwn && isFollower(u, r) && standbyInterval(u.Service) > 0
}

// Protections returns all protections. No volume is in two of them.
func Protections(v *store.View) (all []*Protection) {
	var users map[string][]*User
	for s := range v.Services.Unordered() {
		if standbyInterval(s) > 0 {
			users = Users(v)
			break
		}
	}
	in, taken := scope{view: v, users: users, forStandby: true}, map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(users)) {
		r := Get(v, name)
		asks := func(u *User) bool { return asksForStandby(u, r) }
		if r == nil || r.NeverHadHome() || taken[name] || !slices.ContainsFunc(users[name], asks) {
			continue
		}
		part := in.partOf(r)
		part.Records = slices.DeleteFunc(part.Records, func(r *localvolume.Record) bool { return taken[r.Name] })
		for _, r := range part.Records {
			taken[r.Name] = true
		}
		all = protect(all, union(part))
	}
	standbys := Standbys(v)
	for _, p := range all {
		for _, s := range p.Followers {
			p.Interval = min(p.Interval, cmp.Or(standbyInterval(s), p.Interval))
		}
		for _, s := range standbys {
			p.claim(s, taken)
		}
	}
	return all
}

// protect adds a part to the first protection of its stack and home that it can share a standby with, or to a new one.
func protect(all []*Protection, part *Group) []*Protection {
	own, stack := &Protection{Group: part, Interval: skeplabel.MaxStandby}, part.stack()
	for _, p := range all {
		if stack == "" || p.Home().ID != part.Home().ID || p.stack() != stack {
			continue
		}
		if both := union(p.Group, part); both.canHaveStandby() {
			p.Group = both
			return all
		}
		if p.canHaveStandby() && part.canHaveStandby() {
			own.warning = "it is not copied together with " + p.Records[0].Name + ": no other node can run the services of both"
		}
	}
	return append(all, own)
}

func (g *Group) canHaveStandby() bool {
	return slices.ContainsFunc(slices.Collect(g.view.Nodes.All()), func(n *swarmv1.Node) bool { return g.checkStandby(n) == nil })
}

// claim adds a standby if it has some of the current data. protected has the volumes of all protections.
func (p *Protection) claim(s *localvolume.Standby, protected map[string]bool) {
	names := withoutAbandoned(p.view, s).Volumes()
	if s.Node.ID == p.Home().ID || !slices.ContainsFunc(names, p.Has) {
		return
	}
	p.Standbys = append(p.Standbys, s)
	others := slices.DeleteFunc(names, p.Has)
	if !slices.ContainsFunc(others, func(name string) bool { return protected[name] }) && WhyUnreadable(p.view, others) == "" {
		p.renewable = append(p.renewable, s)
	}
}

// Tokens returns the tokens of the current data, by name. It leaves out the volumes that are yet to be created.
func (p *Protection) Tokens() map[string]string {
	tokens := map[string]string{}
	for _, r := range p.Records {
		if r.Created || r.State != localvolume.Placed {
			tokens[r.Name] = r.Token
		}
	}
	return tokens
}

// FailsOver reports whether a follower asks for an automatic failover.
func (p *Protection) FailsOver() bool { return slices.ContainsFunc(p.Followers, failsOver) }

// getsNoLease reports whether the node of a standby rules out the automatic failover that was asked for.
func (p *Protection) getsNoLease(s *localvolume.Standby) bool {
	return p.FailsOver() && (IsNeededForMajority(p.view, s.Node.ID) || CheckLeaseSupport(p.view, s.Node.ID) != nil)
}

// isOverdue reports whether two rounds and a minute have passed since some time.
func (p *Protection) isOverdue(since, now time.Time) bool {
	return now.Sub(since) > 2*p.Interval+time.Minute
}

// Next returns the standby that the next round goes to, or the reason why there is no round now. A new standby has no
// ID. A standby keeps its node until it is stale or drained, so that a reboot does not cause a copy of all data.
func (p *Protection) Next(v *store.View, now time.Time) (next *localvolume.Standby, obstacle string) {
	names := slices.Sorted(maps.Keys(p.Tokens()))
	if len(names) == 0 {
		return nil, p.Records[0].Name + " has not been created yet"
	}
	// If data in use is lost or in doubt, the rest keeps its copy of the same moment.
	isSettled := func(name string) bool { return len(p.users[name]) == 0 || Get(v, name).State == localvolume.Placed }
	for _, s := range p.Standbys {
		names = append(names, slices.DeleteFunc(withoutAbandoned(v, s).Volumes(), isSettled)...)
	}
	if why := WhyUnreadable(v, names); why != "" {
		return nil, why
	}
	if len(p.Standbys) > 0 && !p.isOverdue(p.Standbys[0].Time, now) {
		n := v.Nodes.Get(p.Standbys[0].Node.ID)
		isLeaving := tasks.Availability(n) == swarmv1.NodeSpec_DRAIN && !tasks.NodeKeepsData(n)
		if n != nil && !isLeaving && !p.getsNoLease(p.Standbys[0]) {
			if err := p.checkStandby(n); err != nil {
				return nil, err.Error()
			}
			return p.standbyOn(n, now), ""
		}
	}
	candidates, obstacle := p.candidates(v, now)
	if len(candidates) == 0 {
		return nil, "no other node can run the replica" + obstacle
	}
	// Among new nodes, one that the data has moved away from comes first, because it needs only the changes. Next is
	// the hostname after the home's, so that the standbys of one home stay together.
	lacksCopy := func(s *localvolume.Standby) bool {
		left := p.Records[0].CopyOn(s.Node.ID)
		return left == nil || left.Origin != localvolume.Moved
	}
	home := p.Home().Hostname
	// A node that lacks a mount is better than none: a user can provide that later, but not the data.
	lacksMount := func(s *localvolume.Standby) bool { return p.checkMounts(v.Nodes.Get(s.Node.ID)) != nil }
	return slices.MinFunc(candidates, func(a, b *localvolume.Standby) int {
		return cmp.Or(a.Unfit.Compare(b.Unfit), compareBools(lacksMount(a), lacksMount(b)),
			compareBools(p.getsNoLease(a), p.getsNoLease(b)),
			b.Time.Compare(a.Time), compareBools(a.ID == "", b.ID == ""), compareBools(lacksCopy(a), lacksCopy(b)),
			compareBools(a.Node.Hostname < home, b.Node.Hostname < home), cmp.Compare(a.Node.Hostname, b.Node.Hostname))
	}), ""
}

// candidates returns a standby for each suitable node, and the reason why one of the others is not suitable.
func (p *Protection) candidates(v *store.View, now time.Time) (all []*localvolume.Standby, example string) {
	for n := range v.Nodes.All() {
		switch err := p.checkStandby(n); {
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

// checkStandby returns an error if a node cannot have the standby of the group.
func (g *Group) checkStandby(n *swarmv1.Node) error {
	if err := g.checkReceiver(n); err != nil {
		return err
	}
	if !CopiesLive(n) {
		return unmet("node %s needs skep 0.3.0 or later", localvolume.NodeOf(n))
	}
	if slices.ContainsFunc(g.Records, func(r *localvolume.Record) bool { return r.Token == localvolume.FileToken }) {
		return cmp.Or(g.checkDirectories(n), g.checkRoom(n, nil)) // older nodes keep directories, but no single files
	}
	return g.checkRoom(n, nil)
}

// CopiesLive reports whether a node can take part in a copy of data that is in use, and in an import.
func CopiesLive(n *swarmv1.Node) bool {
	can := extension.CapabilitiesOf(n.GetDescription())
	return can.MovesVolumes && can.Compose // that marks release 0.3.0
}

// StandbyStatus returns the status for each volume that has a standby or should have one, by name.
func StandbyStatus(v *store.View, now time.Time) map[string]*volumestatus.Standby {
	all := map[string]*volumestatus.Standby{}
	for _, s := range Standbys(v) {
		for name := range s.Tokens {
			if newest := StandbyOf(v, name); newest != nil {
				all[name] = DescribeStandby(v, newest)
			}
		}
	}
	for _, p := range Protections(v) {
		next, problem := p.Next(v, now)
		created := now
		for _, s := range p.renewable {
			problem, created = cmp.Or(problem, s.Error, s.ImageError), cmp.Or(s.Time, s.Created)
			if err := p.checkMounts(v.Nodes.Get(s.Node.ID)); err != nil {
				p.warning = err.Error()
			}
		}
		for _, r := range p.Records {
			status := cmp.Or(all[r.Name], &volumestatus.Standby{})
			if status.Node == nil && next != nil {
				status.Node = new(DescribeNode(v, next.Node))
			}
			cannotBegin := status.Time.IsZero() && problem != "" && r.Created
			status.Problem, status.Stale = cmp.Or(problem, p.warning), cannotBegin || p.isOverdue(cmp.Or(status.Time, created), now)
			l := LeaseOf(v, r.Name)
			isHeld := l != nil && l.State == localvolume.Held && tasks.NodeKeepsTasks(v.Nodes.Get(l.Witness.ID))
			s := StandbyOf(v, r.Name)
			status.FailsOver = isHeld && !status.Stale && s != nil && s.Replaced.IsZero()
			all[r.Name] = status
		}
	}
	return all
}
