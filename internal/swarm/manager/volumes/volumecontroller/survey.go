package volumecontroller

import (
	"context"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// discover returns the record for a volume without known data. old is nil, New or Shared.
func (v *volume) discover(ctx context.Context, old *localvolume.Record) *localvolume.Record {
	if !slices.ContainsFunc(v.users, func(u *volumes.User) bool { return u.Mount.Exclusive }) {
		return nil
	}
	r := v.fromHistory(ctx)
	if r != nil {
		return r
	}
	// A task waits for the first record. The volume may have been filled just now, so cached lists do not do.
	awaited := v.hasWaitingTask()
	refreshed := old == nil && awaited
	if !v.probe.settled(ctx, refreshed) {
		return old
	}
	r = &localvolume.Record{Name: v.name, State: localvolume.Shared, Candidates: v.nodesWithShared(old)}
	if slices.ContainsFunc(r.Candidates, v.probe.readable) {
		return r
	}
	r.Candidates = nil
	holders := v.probe.withData(ctx, v.name)
	if len(holders) > 0 && !refreshed {
		// The record will not be surveyed again, and the cached lists may lack a second copy.
		if !v.probe.settled(ctx, true) {
			return old
		}
		holders = v.probe.withData(ctx, v.name)
	}
	for _, id := range holders {
		v.addFound(r, id)
	}
	inUse := slices.DeleteFunc(slices.Clone(holders), func(id string) bool {
		return len(v.probe.inventories()[id].Volumes[v.name].Writers) == 0
	})
	switch {
	case len(holders) == 0 && !awaited:
		return nil
	case len(holders) == 0:
		r.State = localvolume.New
	case len(holders) == 1:
		r.Place(r.Copies[0].Node, true)
		r.Unverified = !awaited && v.hasUnreadableNode()
	case len(inUse) == 1:
		r.Place(localvolume.NodeOf(v.view.Nodes.Get(inUse[0])), true)
	default:
		r.State = localvolume.Ambiguous
	}
	return r
}

// hasUnreadableNode reports whether managers cannot ask all nodes, as between the steps of a takeover.
func (v *volume) hasUnreadableNode() bool { return len(v.probe.inventories()) < v.view.Nodes.Len() }

func (v *volume) hasWaitingTask() bool {
	return anyTask(v.users, func(t *swarmv1.Task) bool { return tasks.Active(t) && !tasks.WasAssigned(t) })
}

func (v *volume) addFound(r *localvolume.Record, nodeID string) {
	if r.CopyOn(nodeID) == nil {
		node := localvolume.NodeOf(v.view.Nodes.Get(nodeID))
		r.AddCopy(localvolume.Copy{Node: node, Origin: localvolume.Found, Since: v.now})
	}
}

// fromHistory returns a record for the node on which a sole writer ran last, or nil. Such tasks are from an
// earlier release, from Docker's managers, or from a time when the service had more replicas.
func (v *volume) fromHistory(ctx context.Context) *localvolume.Record {
	var r *localvolume.Record
	// Writers that wait for their data come first, and the first writer with a node owns the record.
	for _, u := range slices.Concat(v.soleWriters(true), v.soleWriters(false)) {
		n := v.lastNode(ctx, u)
		switch {
		case n == nil:
		case r == nil:
			r = &localvolume.Record{Name: v.name, Owner: u.Name()}
			r.Place(localvolume.NodeOf(n), true)
			// When Docker scales a slot away, it deletes the newest task, and keeps older ones.
			r.Unverified = !slices.ContainsFunc(u.Tasks, tasks.Wanted)
		case n.GetId() != r.Node.ID && v.settings.Waits(u.Service):
			v.addSeparate(r, u, n)
		}
	}
	return r
}

// lastNode returns the node on which the first slot of a user ran last, if that may still have the data.
func (v *volume) lastNode(ctx context.Context, u *volumes.User) *swarmv1.Node {
	// There are several slots while the service is being scaled down. The lowest one stays.
	var last *swarmv1.Task
	for _, t := range u.Tasks {
		if volumes.HasStarted(t) && (last == nil || t.GetSlot() < last.GetSlot()) {
			last = t
		}
	}
	n := v.view.Nodes.Get(volumes.Successor(v.view, last.GetNodeId()))
	if n == nil || v.probe.isShared(n.GetId(), v.name) || v.probe.lacks(ctx, n.GetId(), v.name) {
		return nil
	}
	return n
}

// nodesWithShared returns the IDs of the nodes that may have the volume as one that keeps its data elsewhere.
func (v *volume) nodesWithShared(old *localvolume.Record) []string {
	var ids []string
	for n := range v.view.Nodes.All() {
		id := n.GetId()
		unheard := v.probe.inventories()[id].Engine == ""
		hadIt := unheard && old != nil && slices.Contains(old.Candidates, id)
		if v.probe.isShared(id, v.name) || hadIt || !v.probe.readable(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// findCandidates sets the nodes on which a writer would start with an empty volume, if a task waits for that.
func (v *volume) findCandidates(ctx context.Context, r *localvolume.Record) {
	r.Candidates, r.Surveyed = nil, v.hasWaitingTask()
	if !r.Surveyed {
		return
	}
	for _, id := range v.probe.withData(ctx, v.name) {
		if v.probe.inventories()[id].Answers {
			v.addFound(r, id)
		}
	}
	for n := range v.view.Nodes.All() {
		id := n.GetId()
		if r.CopyOn(id) == nil && (v.probe.inventories()[id].Answers || v.staysUnreadable(n)) {
			r.Candidates = append(r.Candidates, id)
		}
	}
}

// staysUnreadable reports whether it is useless to wait for the inventory of a node.
func (v *volume) staysUnreadable(n *swarmv1.Node) bool {
	can := extension.CapabilitiesOf(n.GetDescription())
	return n.GetDescription() != nil && !v.probe.readable(n.GetId()) && !can.MovesVolumes
}
