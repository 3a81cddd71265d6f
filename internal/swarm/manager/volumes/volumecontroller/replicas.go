package volumecontroller

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file is for services that were scaled up from one replica. Their first replica may then leave the recorded copy,
// and write to another one.

// updateRival marks the copy on which the owner's first replica runs, if that is not the current one.
func (v *volume) updateRival(r *localvolume.Record) {
	i := slices.IndexFunc(v.users, func(u *volumes.User) bool { return u.Name() == r.Owner && u.Mount.Writes })
	if r.State != localvolume.Placed || i < 0 || tasks.IsGlobal(v.users[i].Service) {
		return
	}
	owner := v.users[i]
	n := v.firstReplicaOn(owner)
	switch {
	case n.GetId() == r.Node.ID, owner.Mount.Exclusive && returnsToItsData(owner, r):
		r.DropRival()
	case r.Rival() != nil && r.Rival().Node.ID == n.GetId():
	case n != nil && !owner.Mount.Exclusive && v.settings.Waits(owner.Service):
		r.DropRival()
		r.MarkWritten(n.GetId())
		v.addFound(r, n.GetId())
		r.CopyOn(n.GetId()).Rival = true
	}
}

// addFirstReplicaCopy adds the copy on which the owner's first replica runs to the choices for an ambiguous volume.
func (v *volume) addFirstReplicaCopy(r *localvolume.Record) {
	for _, u := range v.users {
		n := v.firstReplicaOn(u)
		if n != nil && u.Name() == r.Owner && u.Mount.Writes && v.probe.has(n.GetId(), v.name) {
			v.addFound(r, n.GetId())
		}
	}
}

// skippedChoice reports whether a sole writer has a task that is about to be stopped, so that a user chooses a copy.
func skippedChoice(u *volumes.User, r *localvolume.Record) bool {
	return slices.ContainsFunc(u.Tasks, func(t *swarmv1.Task) bool {
		return tasks.Active(t) && volumes.SkippedChoice(u.Service, t, r)
	})
}

// firstReplicaOn returns the node on which the newest task of a user's first slot has started and not ended, or nil.
func (v *volume) firstReplicaOn(u *volumes.User) *swarmv1.Node {
	for _, t := range u.Tasks {
		if t.GetSlot() == localvolume.FirstSlot(u.Service) && tasks.Active(t) && volumes.HasStarted(t) {
			return v.view.Nodes.Get(volumes.Successor(v.view, t.GetNodeId()))
		}
	}
	return nil
}

// returnsToItsData reports whether the current version of a service last ran on the recorded copy, as after a rollback.
// A task on another copy is then outdated, and about to be replaced.
func returnsToItsData(u *volumes.User, r *localvolume.Record) bool {
	if r.State != localvolume.Placed || r.Owner != u.Name() {
		return false
	}
	for _, t := range u.Tasks { // the newest first
		if t.GetSlot() == localvolume.FirstSlot(u.Service) && volumes.HasStarted(t) && tasks.UpToDate(u.Service, t) {
			return t.GetNodeId() == r.Node.ID
		}
	}
	return u.Service.GetUpdateStatus().GetState() == swarmv1.UpdateStatus_ROLLBACK_STARTED // the history may be short
}
