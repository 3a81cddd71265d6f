package datagroup

import (
	"cmp"
	"maps"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file decides which data on a node goes together. move.go decides where it can go.
//
// A follower is a service that must run at the home of a volume, as a writer or as a reader.
//
// A part is data that cannot be separated without stopping a follower. With each volume, it has
//
//   - the directories that contain the volume, or that the volume contains,
//   - the anonymous volumes and data paths of each follower,
//   - the other data of each writer, and of each follower in the volume's stack. Data stays out if the follower only
//     reads it, and it belongs to a service outside of the stack.
//
// A group is all parts that a stack has at one home. Outside of stacks, it is one part.
//
// A move takes the part of the volume that was named, and each other part if its followers are allowed on the target.
// So a service that is tied to the home keeps only its own part there. Lack of room never splits a group: the move is
// refused. A move that a new constraint causes takes only the one part.
//
// A standby is made of parts too, but only the services with the label skep.standby count as the stack; see Protection.

// Group is a set of volumes on one node that go together.
type Group struct {
	// Records begins with the volume that was asked for.
	Records []*localvolume.Record
	// Followers are the services that must run at the home of one of the volumes.
	Followers []*swarmv1.Service

	scope
	// required are the followers that a target must suit, and replicas are their tasks that need room there.
	required []*swarmv1.Service
	replicas []*swarmv1.Task
	// parts are what union has joined. The first part has Records[0].
	parts []*Group
}

// scope is what groups are computed from.
type scope struct {
	view  *store.View
	users map[string][]*records.User
	// forStandby limits a stack to its services with the label skep.standby.
	forStandby bool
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
	in := scope{view: data.View, users: data.Users}
	g := Union(in.partOf(first))
	stack := g.stack()
	for _, name := range slices.Sorted(maps.Keys(data.Users)) {
		if r := g.neighbor(name); r != nil && stack != "" && in.homeStack(r) == stack {
			g = Union(append(g.parts, in.partOf(r))...)
		}
	}
	return g
}

// StandbyPart returns the part of a volume as a standby has it.
func StandbyPart(data *stackdata.Data, first *localvolume.Record) *Group {
	return scope{view: data.View, users: data.Users, forStandby: true}.partOf(first)
}

// To returns what a move to a node takes of the group. automatic is MoveRequest.Automatic.
func (g *Group) To(n *swarmv1.Node, automatic bool) *Group {
	isForConstraint := automatic && tasks.NodeKeepsTasks(g.view.Nodes.Get(g.Home().ID))
	return Union(slices.DeleteFunc(slices.Clone(g.parts), func(part *Group) bool {
		lacksTime := isShuttingDown(g.view.Nodes.Get(g.Home().ID)) && Union(g.parts[0], part).lease() == nil
		return part != g.parts[0] && (isForConstraint || lacksTime || Union(part).CheckAllowed(n) != nil)
	})...)
}

// Home returns the node with the current data.
func (g *Group) Home() localvolume.Node { return g.Records[0].Node }

// Has reports whether a volume is in the group.
func (g *Group) Has(volume string) bool {
	return slices.ContainsFunc(g.Records, func(r *localvolume.Record) bool { return r.Name == volume })
}

// neighbor returns the record of a volume that is at the group's home and not in the group, or else nil.
func (g *Group) neighbor(volume string) *localvolume.Record {
	r := records.Get(g.view, volume)
	if r == nil || r.State != localvolume.Placed || r.Node.ID != g.Home().ID || g.Has(volume) {
		return nil
	}
	return r
}

// Union returns the group of one or more parts.
func Union(parts ...*Group) *Group {
	g := &Group{scope: parts[0].scope, parts: parts}
	for _, part := range parts {
		for _, r := range part.Records {
			if !g.Has(r.Name) {
				g.Records = append(g.Records, r)
			}
		}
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

// homeStack returns the stack that keeps a volume at its home, or "". Mounting the data of another owner does not count.
func (in scope) homeStack(r *localvolume.Record) string {
	for _, u := range in.users[r.Name] {
		stack := localvolume.HomeStack(u.Service, u.Mount)
		isOwn := stack != "" && (r.Owner == "" || r.Stack == stack)
		if isOwn && (!in.forStandby || AsksForStandby(u, r)) {
			return stack
		}
	}
	return ""
}

// partOf returns the part of a volume.
func (in scope) partOf(first *localvolume.Record) *Group {
	g := &Group{scope: in, Records: []*localvolume.Record{first}}
	for i := 0; i < len(g.Records); i++ {
		r := g.Records[i]
		for _, u := range in.users[r.Name] {
			if IsFollower(u, r) {
				g.addFollower(u, in.homeStack(r))
			}
		}
		if !localvolume.IsDirectory(r.Name) {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(in.users)) {
			if localvolume.Overlap(name, r.Name) && g.neighbor(name) != nil {
				g.Records = append(g.Records, g.neighbor(name))
			}
		}
	}
	return g
}

// IsFollower reports whether a user must run at the home of a volume.
func IsFollower(u *records.User, r *localvolume.Record) bool {
	return u.Mount.Bound && !skeplabel.IsOneOff(u.Service) && r.SeparateCopy(u.Name()) == nil
}

// addFollower adds the user of a volume to a part, with the data that it takes along. stack is the volume's homeStack.
func (g *Group) addFollower(u *records.User, stack string) {
	s := u.Service
	writes := u.Mount.WritesAtHome()
	counts := !g.forStandby || StandbyInterval(s) > 0
	// A reader has no say in the target if it cannot run at the home either.
	isRequired := writes || (counts && records.MeetsConstraints(s.GetSpec().GetTask(), g.view.Nodes.Get(g.Home().ID)))
	g.Followers = lists.AppendNew(g.Followers, s)
	if isRequired {
		g.required = lists.AppendNew(g.required, s)
	}
	slot := localvolume.FirstSlot(s)
	if u.Mount.Exclusive && len(u.Tasks) > 0 {
		slot = u.Tasks[0].GetSlot()
	}
	mounts := localvolume.MountsOfSlot(s, slot)
	for _, t := range u.Tasks {
		if m, _ := records.MountOf(g.view, t, u.Mount.Name); !m.Bound || !tasks.Active(t) {
			continue
		}
		mounts = append(mounts, localvolume.MountsOfSlot(s, t.GetSlot())...)
		if writes || (isRequired && records.LastStarted(g.view, t, "") != nil) {
			g.addReplicas(t)
		}
	}
	isOfStack := counts && stack != "" && stack == records.StackOf(s)
	for _, m := range mounts {
		switch r := g.neighbor(m.Name); {
		case r == nil, !m.NeedsHome:
		case m.Target != "", m.IsDataPath,
			MayMove(m, r) && (writes || isOfStack),
			isOfStack && g.homeStack(r) == stack:
			g.Records = append(g.Records, r)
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

// MayMove reports whether a task with this mount may cause a move: it writes to the volume, or no service ever did.
func MayMove(m localvolume.Mount, r *localvolume.Record) bool { return m.Writes || r.Owner == "" }
