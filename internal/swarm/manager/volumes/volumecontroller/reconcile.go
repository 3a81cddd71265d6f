package volumecontroller

import (
	"cmp"
	"context"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// volume has everything that the next version of one record depends on.
type volume struct {
	name     string
	users    []*volumes.User
	view     *store.View
	probe    *probe
	settings localvolume.Settings
	now      time.Time
	verified verifications
}

// reconcile returns the next version of a record that has no move. It may modify r. Nil stands for no record.
func (v *volume) reconcile(ctx context.Context, r *localvolume.Record) *localvolume.Record {
	if r == nil || r.State == localvolume.New || r.State == localvolume.Shared {
		return v.discover(ctx, r)
	}
	if r.State == localvolume.Ambiguous && len(r.Copies) == 0 {
		return r // it could not be read, so only a user can decide
	}
	wasGivenUp := r.State == localvolume.GivenUp
	v.updateCopies(ctx, r)
	v.updateNode(r)
	v.verify(ctx, r)
	v.updateRival(r)
	v.followWriters(r)
	switch r.State {
	case localvolume.Placed:
		if v.probe.isShared(r.Node.ID, v.name) {
			return v.discover(ctx, nil)
		}
		v.checkPlaced(ctx, r)
	case localvolume.Missing:
		v.checkMissing(ctx, r)
	case localvolume.Ambiguous:
		v.addFirstReplicaCopy(r)
		v.checkAmbiguous(r)
	}
	if r.State != localvolume.GivenUp {
		v.chooseOwner(r)
		return r
	}
	if len(r.Copies) == 0 && (!wasGivenUp || !v.hasWaitingTask()) {
		return nil // nothing is left that could be taken for the current copy
	}
	v.findCandidates(ctx, r)
	return r
}

// updateCopies drops the copies that were removed, and follows their nodes.
func (v *volume) updateCopies(ctx context.Context, r *localvolume.Record) {
	copies := r.Copies
	r.Copies = nil
	for _, c := range copies {
		if n := v.nodeWithCopy(c); n != nil {
			c.Node = localvolume.NodeOf(n)
		} else if c.Origin == localvolume.Separate {
			c.Origin, c.Service = localvolume.Abandoned, ""
		}
		if c.Node.ID != r.Node.ID && v.mayExist(ctx, c) {
			r.AddCopy(c)
		}
		if len(v.probe.inventories()[c.Node.ID].Volumes[v.name].Writers) > 0 {
			r.MarkWritten(c.Node.ID)
		}
	}
}

// mayExist reports whether a copy may be on its node, or may still be installed there by a move that was undone.
func (v *volume) mayExist(ctx context.Context, c localvolume.Copy) bool {
	mayArrive := c.Requested && v.now.Sub(c.Since).Abs() < installTimeout
	if mayArrive && !v.probe.has(c.Node.ID, v.name) {
		v.probe.incomplete = true // no event marks the end of that time
		return true
	}
	return !v.probe.lacks(ctx, c.Node.ID, v.name)
}

// nodeWithCopy returns the node that has a copy now, or nil. A machine that was removed from the swarm
// returns with a new ID, so its hostname counts then. An older copy follows its machine even before that removal:
// on the new node, it would otherwise look like unknown data, which may be current.
func (v *volume) nodeWithCopy(c localvolume.Copy) *swarmv1.Node {
	known := v.view.Nodes.Get(volumes.Successor(v.view, c.Node.ID))
	isOlder := c.Origin == localvolume.Abandoned || c.Origin == localvolume.Moved
	for n := range v.view.Nodes.ByHostname(c.Node.Hostname) {
		hasRejoined := tasks.SameHost(known, n) && tasks.NodeDown(known) && !tasks.NodeDown(n)
		replacesRemoved := known == nil && c.Node.Hostname != ""
		if replacesRemoved || (isOlder && hasRejoined) {
			return n
		}
	}
	return known
}

// updateNode follows the node of the current copy, and gives the data up if that node was removed.
func (v *volume) updateNode(r *localvolume.Record) {
	if r.Node.ID == "" {
		return
	}
	n := v.view.Nodes.Get(volumes.Successor(v.view, r.Node.ID))
	if n == nil {
		r.GiveUp(v.now)
		return
	}
	r.Node = localvolume.NodeOf(cmp.Or(v.rejoinedAs(n, r), n))
}

// rejoinedAs returns the node that has the engine of n now, if n is down and its machine has joined again or was
// restored, or else nil. The ID of the engine is not enough: clones have it too, and workers can claim any.
// A node with an older release doesn't count, because the containers of n may still run there.
func (v *volume) rejoinedAs(n *swarmv1.Node, r *localvolume.Record) *swarmv1.Node {
	if r.Engine == "" || !tasks.NodeDown(n) {
		return nil
	}
	for other := range v.view.Nodes.ByHostname(n.GetDescription().GetHostname()) {
		if tasks.NodeDown(other) || extension.CapabilitiesOf(other.GetDescription()).IsOld() {
			continue
		}
		if tasks.SameHost(n, other) && v.probe.inventories()[other.GetId()].Engine == r.Engine {
			return other
		}
	}
	return nil
}

// soleWriters returns the users with a replica that alone writes to the volume. With waiting, it returns only
// those that wait for their data.
func (v *volume) soleWriters(waiting bool) []*volumes.User {
	return slices.DeleteFunc(slices.Clone(v.users), func(u *volumes.User) bool {
		return !u.Mount.SoleWriter() || (waiting && !v.settings.Waits(u.Service))
	})
}

// followWriters records sole writers that run on another node than the record says. That happens if a service
// may leave its data, was scaled down to one replica, or was placed by a leader without records.
func (v *volume) followWriters(r *localvolume.Record) {
	for _, u := range v.soleWriters(false) {
		n := v.runningOn(u)
		waits := v.settings.Waits(u.Service)
		asRecorded := n.GetId() == r.Node.ID && (waits || r.State == localvolume.Placed)
		mustLeave := waits && (returnsToItsData(u, r) || volumes.NeedsChoice(u.Service, r) || skippedChoice(u, r))
		if n == nil || asRecorded || mustLeave {
			continue
		}
		ownerWaits := slices.ContainsFunc(v.soleWriters(true), func(w *volumes.User) bool { return w.Name() == r.Owner })
		switch own := r.SeparateCopy(u.Name()); {
		case own != nil && own.Node.ID == n.GetId():
		case own != nil:
			own.Origin, own.Service = localvolume.Abandoned, "" // the next pass records the new one
		case r.State == localvolume.Placed && tasks.SameHost(n, v.view.Nodes.Get(r.Node.ID)):
			r.Node = localvolume.NodeOf(n)
		case r.Owner == "" || r.Owner == u.Name() || (waits && !ownerWaits):
			r.GiveUp(v.now)
			r.Place(localvolume.NodeOf(n), true)
			r.Owner = u.Name()
		case waits:
			v.addSeparate(r, u, n)
		}
	}
}

// addSeparate records that a service has data of its own on a node.
func (v *volume) addSeparate(r *localvolume.Record, u *volumes.User, n *swarmv1.Node) {
	node := localvolume.NodeOf(n)
	r.AddCopy(localvolume.Copy{Node: node, Origin: localvolume.Separate, Service: u.Name(), Since: v.now})
}

// runningOn returns the node on which the only task of a user writes to the volume and may stay, or nil.
func (v *volume) runningOn(u *volumes.User) *swarmv1.Node {
	wanted := slices.DeleteFunc(slices.Clone(u.Tasks), func(t *swarmv1.Task) bool { return !tasks.Active(t) })
	if len(wanted) != 1 || !volumes.HasStarted(wanted[0]) {
		return nil
	}
	// When a service is scaled down, its lowest slot stays, also if that has no task at the moment.
	if slices.ContainsFunc(u.Tasks, func(t *swarmv1.Task) bool { return t.GetSlot() < wanted[0].GetSlot() }) {
		return nil
	}
	// The task may be from a spec with a read-only mount.
	mount, _ := volumes.MountOf(v.view, wanted[0], v.name)
	if !mount.Writes || !tasks.NodeKeepsTasks(v.view.Nodes.Get(wanted[0].GetNodeId())) {
		return nil
	}
	return v.view.Nodes.Get(volumes.Successor(v.view, wanted[0].GetNodeId()))
}

// anyTask reports whether a task of one of the users matches.
func anyTask(users []*volumes.User, matches func(*swarmv1.Task) bool) bool {
	return slices.ContainsFunc(users, func(u *volumes.User) bool { return slices.ContainsFunc(u.Tasks, matches) })
}

// checkPlaced compares the record with what its node has.
func (v *volume) checkPlaced(ctx context.Context, r *localvolume.Record) {
	node := r.Node.ID
	onNode := func(t *swarmv1.Task) bool { return t.GetNodeId() == node }
	// A task that has ended may have used an earlier volume of this name, so the inventory counts if there is one.
	hasCreated := func(t *swarmv1.Task) bool {
		return onNode(t) && volumes.HasStarted(t) && (tasks.Occupies(t) || !v.probe.readable(node))
	}
	switch {
	case v.probe.has(node, v.name) && v.hasOtherEngine(r) && v.probe.isEmpty(ctx, node, v.name):
		r.State = localvolume.Missing // another container has created it anew
	case v.probe.has(node, v.name) && v.wasRemovedSinceSeen(r) && v.probe.isEmpty(ctx, node, v.name):
		v.vanish(r) // and it was created again before a pass found it missing
	case v.probe.has(node, v.name):
		r.Created, r.Engine = true, v.probe.inventories()[node].Engine
	case r.Created:
		if v.probe.lacks(ctx, node, v.name) {
			v.vanish(r)
		}
	case anyTask(v.users, hasCreated):
		r.Created = true
	case len(volumes.Occupants(v.view, node, v.name)) > 0:
		// A task is about to create the volume.
	case v.probe.lacks(ctx, node, v.name), !v.probe.readable(node) && anyTask(v.users, onNode):
		r.Unplace() // its tasks have ended before their start, so the next one may go anywhere
	}
}

// vanish handles a volume that its node no longer has.
func (v *volume) vanish(r *localvolume.Record) {
	switch {
	case v.hasOtherEngine(r):
		r.State = localvolume.Missing
	case v.wasRemovedOnPurpose(r):
		r.Unplace()
	default:
		r.State, r.Engine = localvolume.Missing, ""
	}
}

// wasRemovedOnPurpose reports whether a user has removed a volume from its engine while no service needed it,
// as after docker stack rm. Anything else is a loss: a disk that is not mounted, or a prune while the service
// had no replica.
func (v *volume) wasRemovedOnPurpose(r *localvolume.Record) bool {
	at := v.probe.engines.RemovedAt(r.Node.ID, v.name)
	return !at.IsZero() && !slices.ContainsFunc(v.soleWriters(true), func(u *volumes.User) bool {
		return u.Service.GetMeta().GetCreatedAt().AsTime().Before(at)
	})
}

// wasRemovedSinceSeen reports whether the engine has reported the removal of a volume after the record had it there.
func (v *volume) wasRemovedSinceSeen(r *localvolume.Record) bool {
	return r.Engine != "" && v.probe.engines.RemovedAt(r.Node.ID, v.name).After(volumes.WrittenAt(v.view, v.name))
}

func (v *volume) hasOtherEngine(r *localvolume.Record) bool {
	return r.Engine != "" && r.Engine != v.probe.inventories()[r.Node.ID].Engine
}

// checkMissing ends the state Missing if the data is back, or its removal turns out to be intended.
func (v *volume) checkMissing(ctx context.Context, r *localvolume.Record) {
	node := r.Node.ID
	switch {
	case !v.probe.inventories()[node].Answers || v.hasOtherEngine(r):
	case v.probe.has(node, v.name):
		// Only the return of the data directory counts. A volume that was created again may be half restored.
		if r.Engine != "" {
			r.Place(r.Node, true)
		}
	case v.wasRemovedOnPurpose(r) && v.probe.lacks(ctx, node, v.name):
		r.Unplace()
	}
}

// checkAmbiguous ends the state Ambiguous if users have removed all copies or nodes but one. A copy that was given
// up becomes current only by a user's choice.
func (v *volume) checkAmbiguous(r *localvolume.Record) {
	left := slices.DeleteFunc(slices.Clone(r.Copies), func(c localvolume.Copy) bool {
		return v.view.Nodes.Get(c.Node.ID) == nil
	})
	switch {
	case len(left) == 0:
		r.Unplace()
	case len(left) == 1 && left[0].Origin != localvolume.Abandoned:
		r.Place(left[0].Node, true)
	}
}

// chooseOwner makes the first waiting writer the owner, unless the owner is such a writer. A job does not
// stay the owner beside a service. An owner that was removed keeps its role against services that may leave
// their data, so that they do not take the record along.
func (v *volume) chooseOwner(r *localvolume.Record) {
	writers := slices.DeleteFunc(v.soleWriters(r.Owner != ""), func(u *volumes.User) bool {
		return r.SeparateCopy(u.Name()) != nil
	})
	if len(writers) == 0 {
		return
	}
	stays := slices.ContainsFunc(writers, func(u *volumes.User) bool {
		return u.Name() == r.Owner && tasks.IsJob(u.Service) == tasks.IsJob(writers[0].Service)
	})
	if !stays {
		r.Owner = writers[0].Name()
	}
}
