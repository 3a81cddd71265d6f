package datagroup

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Group is the parts that leave a node together. That of a move has all parts that a stack has at one home. Outside of stacks,
// it has one part.
type Group struct {
	// The records of Set begin with the volume that was asked for.
	Set
	// Followers are the services of the users.
	Followers []*swarmv1.Service

	scope
	// required are the users that a target must suit, and replicas are their tasks that need room there.
	required []*records.User
	replicas []*swarmv1.Task
	// parts are what Union has joined. The first part has Records[0].
	parts []*Group
}

// NewGroup returns the group of a volume, or an error that says why the volume cannot move now.
func NewGroup(data *stackdata.Data, volume string) (*Group, error) {
	first := records.Get(data.View, volume)
	if first == nil {
		return nil, records.Unknown(volume)
	}
	if first.State != localvolume.Placed {
		return nil, records.Conflict("volume %s has no current copy to move (it is %s); see skep volume ls", volume, first.State)
	}
	g := GroupOf(data, first)
	return g, g.parts[0].checkSource()
}

// GroupOf is like NewGroup, but checks nothing.
func GroupOf(data *stackdata.Data, first *localvolume.Record) *Group {
	in := newScope(data, forMove)
	g := Union(in.partOf(first))
	stack := g.stack()
	for _, name := range data.Names {
		if r := in.placedOn(first.Node, name); r != nil && !g.Has(name) && stack != "" && in.homeStack(r) == stack {
			g = Union(append(g.parts, in.partOf(r))...)
		}
	}
	return g
}

// StandbyPart returns the part of a volume as a standby has it.
func StandbyPart(data *stackdata.Data, first *localvolume.Record) *Group {
	return newScope(data, forStandby).partOf(first)
}

// To returns what a move to a node takes of the group: the first part, and each other one whose followers are allowed there.
// Lack of room never splits a group. automatic is MoveRequest.Automatic. Unless such a move is for a drain, it is for one
// service, and takes only its part.
func (g *Group) To(n *swarmv1.Node, automatic bool) *Group {
	home := g.view.Nodes.Get(g.Home().ID)
	if automatic && tasks.NodeKeepsTasks(home) {
		return Union(g.parts[0]).forService(n)
	}
	return Union(slices.DeleteFunc(slices.Clone(g.parts), func(part *Group) bool {
		lacksTime := isShuttingDown(home) && Union(g.parts[0], part).lease() == nil
		return part != g.parts[0] && (lacksTime || Union(part).CheckAllowed(n) != nil)
	})...)
}

// forService returns what a service takes of its part to a node. Readers that came before the first writer of a volume must not
// hold that writer back, or the order of their creation would decide whether it runs. So they come along only if they can, and
// if that stops no third service.
func (g *Group) forService(n *swarmv1.Node) *Group {
	first := g.Records[0]
	if n == nil || !first.Unwritten {
		return g
	}
	users := records.Services(g.data.Users[first.Name])
	stopsOthers := slices.ContainsFunc(g.Followers, func(s *swarmv1.Service) bool { return !slices.Contains(users, s) })
	alone := newScope(g.data, forWriter).partOf(first)
	if len(alone.Users) > 0 && (stopsOthers || g.CheckHost(n) != nil) {
		return Union(alone)
	}
	return g
}

// Home returns the node with the current data.
func (g *Group) Home() localvolume.Node { return g.Records[0].Node }

// Union returns the group of one or more parts.
func Union(parts ...*Group) *Group {
	g := &Group{scope: parts[0].scope, parts: parts}
	for _, part := range parts {
		for _, r := range part.Records {
			if !g.Has(r.Name) {
				g.Records = append(g.Records, r)
			}
		}
		g.Users = lists.AppendNew(g.Users, part.Users...)
		g.Followers = lists.AppendNew(g.Followers, part.Followers...)
		g.required = lists.AppendNew(g.required, part.required...)
		g.addReplicas(part.replicas...)
	}
	return g
}

// stack returns the first homeStack of the group's volumes, or "".
func (g *Group) stack() (name string) {
	for _, r := range g.Records {
		name = cmp.Or(name, g.homeStack(r))
	}
	return name
}

// partOf returns the part of a volume.
func (in scope) partOf(first *localvolume.Record) *Group {
	g := &Group{scope: in, Set: *in.connect(first, in.takenAlong)}
	for _, u := range g.Users {
		g.addFollower(u)
	}
	return g
}

// addFollower adds what a user needs on the target of a part.
func (g *Group) addFollower(u *records.User) {
	s := u.Service
	g.Followers = lists.AppendNew(g.Followers, s)
	writes := u.Mount.WritesAtHome()
	// A reader has no say in the target if it cannot run at the home either.
	if !writes && (!g.counts(s) || !records.MeetsConstraints(s.GetSpec().GetTask(), g.view.Nodes.Get(g.Home().ID))) {
		return
	}
	if !slices.Contains(records.Services(g.required), s) {
		g.required = append(g.required, u)
	}
	for _, t := range u.Tasks {
		if !tasks.Active(t) {
			continue
		}
		if m, _ := records.MountOf(g.view, t, u.Mount.Name); m.Bound && (writes || records.LastStarted(g.view, t, "") != nil) {
			g.addReplicas(t)
		}
	}
}

// addReplicas adds each task unless the group has one of the same slot.
func (g *Group) addReplicas(all ...*swarmv1.Task) {
	for _, t := range all {
		isSame := func(o *swarmv1.Task) bool { return o.GetServiceId() == t.GetServiceId() && o.GetSlot() == t.GetSlot() }
		if !slices.ContainsFunc(g.replicas, isSame) {
			g.replicas = append(g.replicas, t)
		}
	}
}
