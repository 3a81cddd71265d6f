package volumecontroller

import (
	"context"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/localvolume"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

// This file is for records from a backup. A volume may have moved since, which leaves data that the record does not
// know on another node.

// confirmTime is how long a task from a backup must stay running while its node answers. The node would have reported
// by then that the task is gone.
const confirmTime = 30 * time.Second

// verifyRestored ends the mark Restored once it is known whether the recorded copy is still the current one. If another
// one may be newer, a user must choose.
func (v *volume) verifyRestored(ctx context.Context, r *localvolume.Record) {
	if !r.Restored {
		return
	}
	if v.isConfirmed(r) {
		r.Restored = false
		return
	}
	if !v.hasWaitingTask() || !v.probe.settled(ctx, true) {
		return
	}
	r.Restored = false
	newer := slices.DeleteFunc(v.probe.withData(ctx, v.name), func(id string) bool { return !v.mayBeNewer(ctx, r, id) })
	if len(newer) == 0 {
		return
	}
	for _, id := range append(newer, r.Node.ID) {
		r.MarkWritten(id)
		v.addFound(r, id)
	}
	r.Unplace()
	r.State = localvolume.Ambiguous
}

// isConfirmed reports whether a task has gone on running on the recorded copy.
func (v *volume) isConfirmed(r *localvolume.Record) bool {
	runsThere := func(t *swarmv1.Task) bool {
		return tasks.Wanted(t) && tasks.Running(t) && t.GetNodeId() == r.Node.ID
	}
	if !v.probe.inventories()[r.Node.ID].Answers || !anyTask(v.soleWriters(false), runsThere) {
		delete(v.runningSince, v.name)
		return false
	}
	if v.runningSince[v.name].IsZero() {
		v.runningSince[v.name] = v.now
	}
	v.probe.incomplete = true // no event marks the end of that time
	return v.now.Sub(v.runningSince[v.name]) >= confirmTime
}

// mayBeNewer reports whether the data on a node is not what the record knows of that node.
func (v *volume) mayBeNewer(ctx context.Context, r *localvolume.Record, nodeID string) bool {
	known := r.CopyOn(nodeID)
	switch {
	case tasks.SameHost(v.view.Nodes.Get(nodeID), v.view.Nodes.Get(r.Node.ID)) || nodeID == r.Node.ID:
		return false
	case known == nil:
		return true
	case known.Origin != localvolume.Moved:
		return false // it may have changed in any case
	}
	ctx, cancel := context.WithTimeout(ctx, emptyTimeout)
	defer cancel()
	usage, err := v.probe.engines.Usage(ctx, nodeID, v.name, 0)
	return err != nil || usage.LastChange != known.LastChange
}
