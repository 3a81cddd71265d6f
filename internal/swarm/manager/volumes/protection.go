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
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// Protection is a group of volumes for which the label skep.standby of a writer asks for a standby.
type Protection struct {
	*Group
	// Interval is the shortest one of its writers.
	Interval time.Duration
	// Standbys have some of the volumes, and the first has the newest data. There are several while the standby
	// changes its node.
	Standbys []*localvolume.Standby
}

func standbyInterval(s *swarmv1.Service) time.Duration {
	return skeplabel.StandbyOf(s.GetSpec().GetAnnotations())
}

// Protections returns all protections. No volume or standby is in two of them.
func Protections(v *store.View) (all []*Protection) {
	var users map[string][]*User
	for s := range v.Services.Unordered() {
		if standbyInterval(s) > 0 {
			users = Users(v)
			break
		}
	}
	standbys, taken := Standbys(v), map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(users)) {
		r := Get(v, name)
		asks := func(u *User) bool {
			return u.Mount.WritesAtHome() && standbyInterval(u.Service) > 0 && r.SeparateCopy(u.Name()) == nil
		}
		if r == nil || r.NeverHadHome() || taken[name] || !slices.ContainsFunc(users[name], asks) {
			continue
		}
		p := &Protection{Group: GroupOf(v, users, r), Interval: skeplabel.MaxStandby}
		p.Records = slices.DeleteFunc(p.Records, func(r *localvolume.Record) bool { return taken[r.Name] })
		for _, s := range p.Writers {
			p.Interval = min(p.Interval, cmp.Or(standbyInterval(s), p.Interval))
		}
		for _, r := range p.Records {
			taken[r.Name] = true
		}
		standbys = slices.DeleteFunc(standbys, func(s *localvolume.Standby) bool { return p.claim(v, s) })
		all = append(all, p)
	}
	return all
}

func (p *Protection) claim(v *store.View, s *localvolume.Standby) bool {
	isCopied := func(r *localvolume.Record) bool { return s.Tokens[r.Name] != "" }
	if s.Node.ID == p.Home().ID || !slices.ContainsFunc(p.Records, isCopied) || len(Abandoned(v, s)) > 0 {
		return false
	}
	p.Standbys = append(p.Standbys, s)
	return true
}

// Home returns the node with the current data.
func (p *Protection) Home() localvolume.Node { return p.Records[0].Node }

// Tokens returns the tokens of the current data, by name.
func (p *Protection) Tokens() map[string]string {
	tokens := map[string]string{}
	for _, r := range p.Records {
		tokens[r.Name] = r.Token
	}
	return tokens
}

// isOverdue reports whether two rounds and a minute have passed since some time.
func (p *Protection) isOverdue(since, now time.Time) bool {
	return now.Sub(since) > 2*p.Interval+time.Minute
}

// Next returns the standby that the next round goes to, or the reason why there is no round now. A new standby has no
// ID. A standby keeps its node until it is stale, so that a reboot does not cause a copy of all data.
func (p *Protection) Next(v *store.View, now time.Time) (next *localvolume.Standby, obstacle string) {
	names := slices.Sorted(maps.Keys(p.Tokens()))
	for _, s := range p.Standbys {
		names = append(names, s.Volumes()...)
	}
	if why := WhyUnreadable(v, names); why != "" {
		return nil, why
	}
	if len(p.Standbys) > 0 && !p.isOverdue(p.Standbys[0].Time, now) {
		if n := v.Nodes.Get(p.Standbys[0].Node.ID); n != nil {
			if err := p.checkNode(v, n); err != nil {
				return nil, err.Error()
			}
			return p.Standbys[0], ""
		}
	}
	candidates, obstacle := p.candidates(v, now)
	if len(candidates) == 0 {
		return nil, "no other node can run the replica" + obstacle
	}
	// Among new nodes, the hostname after the home's comes first. So the standbys of one home stay together.
	home := p.Home().Hostname
	return slices.MinFunc(candidates, func(a, b *localvolume.Standby) int {
		return cmp.Or(a.Unfit.Compare(b.Unfit), b.Time.Compare(a.Time), compareBools(a.ID == "", b.ID == ""),
			compareBools(a.Node.Hostname < home, b.Node.Hostname < home), cmp.Compare(a.Node.Hostname, b.Node.Hostname))
	}), ""
}

// candidates returns a standby for each suitable node, and the reason why one of the others is not suitable.
func (p *Protection) candidates(v *store.View, now time.Time) (all []*localvolume.Standby, example string) {
	for n := range v.Nodes.All() {
		existing := slices.IndexFunc(p.Standbys, func(s *localvolume.Standby) bool { return s.Node.ID == n.GetId() })
		switch err := p.checkNode(v, n); {
		case n.GetId() == p.Home().ID:
		case err != nil:
			example = ": " + err.Error()
		case existing >= 0:
			all = append(all, p.Standbys[existing])
		default:
			all = append(all, &localvolume.Standby{Node: localvolume.NodeOf(n), Tokens: p.Tokens(), Created: now})
		}
	}
	return all, example
}

func (p *Protection) checkNode(v *store.View, n *swarmv1.Node) error {
	if err := p.CheckTarget(n); err != nil {
		return err
	}
	if !CopiesLive(n) {
		return unmet("node %s needs skep 0.3.0 or later", localvolume.NodeOf(n))
	}
	return p.checkRoom(v, n, nil)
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
		for _, s := range p.Standbys {
			problem, created = cmp.Or(problem, s.Error, s.ImageError), s.Created
		}
		for _, r := range p.Records {
			status := cmp.Or(all[r.Name], &volumestatus.Standby{})
			if status.Node == nil && next != nil {
				status.Node = new(DescribeNode(v, next.Node))
			}
			cannotBegin := status.Time.IsZero() && problem != "" && r.Created
			status.Problem, status.Stale = problem, cannotBegin || p.isOverdue(cmp.Or(status.Time, created), now)
			all[r.Name] = status
		}
	}
	return all
}
