package datagroup

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// checkSource returns an error if the group cannot leave its home now.
func (g *Group) checkSource() error {
	hasData := slices.ContainsFunc(g.Records, func(r *localvolume.Record) bool { return r.Created })
	for _, r := range g.Records {
		switch {
		case r.Move != nil:
			return records.Conflict("volume %s is %s already", r.Name, r.Move.Activity())
		case !r.Created && (!records.IsOnlyReserved(r) || !hasData):
			return records.Conflict("volume %s has not been created on %s yet", r.Name, r.Node)
		case r.Unverified:
			return records.Conflict("another node may have newer data of volume %s; if not: skep volume use %[1]s %s", r.Name, r.Node)
		}
	}
	home := g.view.Nodes.Get(g.Home().ID)
	if isShuttingDown(home) && g.lease() != nil {
		return nil // the machine waits for this move
	}
	return checkEnd(home, g.Home())
}

func isShuttingDown(n *swarmv1.Node) bool {
	return !tasks.NodeDown(n) && extension.ShutdownOf(n) != extension.NoShutdown
}

// CheckMove returns an error if a result of To cannot move to its node, or its followers could not run there. reserved is
// MoveRequest.Reserved. The followers of the data that is on its way to the node need their room, too.
func (g *Group) CheckMove(n *swarmv1.Node, reserved *nodeset.Allocation) error {
	if err := g.checkSource(); err != nil {
		return err
	}
	if err := g.checkReceiver(n); err != nil {
		return err
	}
	if err := g.checkMounts(n); err != nil {
		return err
	}
	for r := range records.All(g.view) {
		if r.Move != nil && r.Move.To.ID == n.GetId() && r.Node.ID != "" {
			g = Union(g.partOf(r), g)
		}
	}
	return g.checkRoom(n, reserved)
}

// checkReceiver has the checks of a node that moves and standbys share, except for checkRoom.
func (g *Group) checkReceiver(n *swarmv1.Node) error {
	if n == nil {
		return errdefs.ErrNotFound.WithMessage("the target of the move is not a node of the swarm")
	}
	target := localvolume.NodeOf(n)
	if first := g.Records[0]; first.Node.ID == target.ID {
		return records.Conflict("volume %s is on %s already", first.Name, target)
	}
	if err := checkEnd(n, target); err != nil {
		return err
	}
	if err := checkActive(n); err != nil {
		return err
	}
	for _, r := range g.Records {
		if c := r.CopyOn(target.ID); c != nil && c.Origin == localvolume.Separate {
			return records.Conflict("service %s uses a volume %s of its own on %s", c.Service, r.Name, target)
		}
	}
	return g.CheckConstraints(n)
}

// CheckAllowed returns an error if a follower of the first volume's part is not allowed on a node, whatever the node's
// load and state. A move of the other parts to that node leaves this part behind.
func (g *Group) CheckAllowed(n *swarmv1.Node) error {
	if err := g.parts[0].CheckConstraints(n); err != nil {
		return err
	}
	return g.parts[0].checkMounts(n)
}

// CheckHost returns an error if the followers of the group could not run on a node that has its data. The earlier demands get
// their room first.
func (g *Group) CheckHost(n *swarmv1.Node, earlier ...*Demand) error {
	if err := checkActive(n); err != nil {
		return err
	}
	if err := g.CheckConstraints(n); err != nil {
		return err
	}
	if err := g.checkMounts(n); err != nil {
		return err
	}
	return g.checkRoom(n, nil, earlier...)
}

// CheckConstraints returns an error if a node does not meet the constraints of the followers that have a say.
func (g *Group) CheckConstraints(n *swarmv1.Node) error {
	for _, u := range g.required {
		if !records.MeetsConstraints(u.Service.GetSpec().GetTask(), n) {
			return records.Conflict("node %s does not meet the constraints of service %s; change them first", localvolume.NodeOf(n), u.Name())
		}
	}
	return nil
}

// checkMounts returns an error if a follower mounts something without a home that a node lacks.
func (g *Group) checkMounts(n *swarmv1.Node) error {
	target := localvolume.NodeOf(n)
	for _, u := range g.required {
		for _, other := range u.Beside() {
			r, _ := records.RecordFor(g.view, other.Mount)
			if r.IsAbsentFrom(target.ID) {
				return records.Conflict("node %s lacks %s, which service %s mounts; provide it there first", target, r.Name, u.Name())
			}
		}
	}
	return nil
}

// checkRoom returns an error if the group's replicas would not fit on a node beside its other tasks, MoveRequest.Reserved,
// and those of the earlier demands that fit.
func (g *Group) checkRoom(n *swarmv1.Node, reserved *nodeset.Allocation, earlier ...*Demand) error {
	v := g.view
	nodes := nodeset.New()
	nodes.Update(n)
	if reserved != nil {
		nodes.Allocate(n.GetId(), *reserved)
	}
	for t := range v.Tasks.ByNode(n.GetId()) {
		if tasks.Occupies(t) && tasks.Wanted(t) && !slices.Contains(g.replicas, t) {
			nodes.Allocate(n.GetId(), nodeset.AllocationOf(t))
		}
	}
	for _, c := range earlier {
		if c.NodeID == n.GetId() {
			_, _ = c.Reserve(v, nodes) // a demand that does not fit takes nothing
		}
	}
	own := &Demand{NodeID: n.GetId()}
	for _, t := range g.replicas {
		own.Replicas = append(own.Replicas, NextTask(v, v.Services.Get(t.GetServiceId()), t.GetSlot()))
	}
	_, err := own.Reserve(v, nodes)
	return err
}

// Targets returns the IDs of the nodes to which the group can move without a user's command, and which take the most of
// it. Without any, it returns the reason. automatic is as in To, reserved has MoveRequest.Reserved by node ID, and the
// unfit nodes are left out. The node of a standby with a lease is the only target, if it can take the data.
func (g *Group) Targets(automatic bool, reserved map[string]*nodeset.Allocation, unfit []string) ([]string, error) {
	bySize, most, example := map[int][]string{}, 0, ""
	for n := range g.view.Nodes.All() {
		id, moving := n.GetId(), g.To(n, automatic)
		switch err := moving.CheckMove(n, reserved[id]); {
		case id == g.Home().ID:
		case err == nil && moving.StandbyOn(id) != "" && !slices.Contains(unfit, id):
			return []string{id}, nil
		case err == nil && isShuttingDown(g.view.Nodes.Get(g.Home().ID)): // there is no time to copy all data
		case err == nil && slices.Contains(unfit, id):
			most = max(most, len(moving.Records)) // a failed attempt must not split the group
		case err != nil:
			example = cmp.Or(example, " ("+err.Error()+")")
		case !moving.KeepsCopiesOn(id):
			example = fmt.Sprintf(" without replacing other data (see skep volume ls; to delete it: skep volume move --replace %s %s)",
				g.Records[0].Name, localvolume.NodeOf(n))
		default:
			size := len(moving.Records)
			bySize[size], most = append(bySize[size], id), max(most, size)
		}
	}
	if len(bySize[most]) == 0 {
		return nil, records.Conflict("no other node can take it%s", example)
	}
	return bySize[most], nil
}

// KeepsCopiesOn reports whether a move to a node would keep all recorded data that exists only there.
func (g *Group) KeepsCopiesOn(nodeID string) bool {
	return !slices.ContainsFunc(g.Records, func(r *localvolume.Record) bool {
		c := r.CopyOn(nodeID)
		return c != nil && c.Origin != localvolume.Moved
	})
}

func checkActive(n *swarmv1.Node) error {
	if n.GetSpec().GetAvailability() != swarmv1.NodeSpec_ACTIVE {
		return records.Conflict("node %s takes no tasks; run docker node update --availability active %[1]s first", localvolume.NodeOf(n))
	}
	return nil
}

// CheckStaging returns an error if a node cannot stage the data of an import or a restore now.
func CheckStaging(n *swarmv1.Node) error { return checkEnd(n, localvolume.NodeOf(n)) }

// checkEnd returns an error if n cannot be the source or the target of a move.
func checkEnd(n *swarmv1.Node, name localvolume.Node) error {
	switch {
	case tasks.NodeDown(n):
		return records.Conflict("node %s is down", name)
	case isShuttingDown(n):
		return records.Conflict("node %s is shutting down", name)
	case extension.IsTooOld(n):
		return records.Conflict("%v", compat.TooOld(name.String()))
	case !extension.CapabilitiesOf(n.GetDescription()).MovesVolumes:
		return records.Conflict("node %s cannot copy volumes: that needs skep with --engine-api full, "+
			"on the same machine as its engine, and with the right to write all files; its log says what it lacks", name)
	}
	return nil
}
