package volumecontroller

import (
	"context"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file is for records with the mark Unverified. If one is outdated, another node has data that it does not know.

// confirmTime is how long a task from a backup must stay running while its node answers. The node would have reported
// by then that the task is gone.
const confirmTime = 30 * time.Second

// verifications has the progress for each such record, by volume. It lasts across passes.
type verifications map[string]*verification

type verification struct {
	runningSince time.Time       // of the task on the recorded copy; zero if there is none
	cleared      map[string]bool // the IDs of the nodes that are known to have no newer data
}

// verify ends the mark Unverified once it is known whether the recorded copy is still the current one. If another
// one may be newer, a user must choose. Nodes that are down may return, so the mark stays until a task needs the volume.
func (v *volume) verify(ctx context.Context, r *localvolume.Record) {
	if !r.Unverified {
		delete(v.verified, v.name)
		return
	}
	if v.verified[v.name] == nil {
		v.verified[v.name] = &verification{cleared: map[string]bool{}}
	}
	runsThere := func(t *swarmv1.Task) bool {
		return tasks.Wanted(t) && tasks.Running(t) && t.GetNodeId() == r.Node.ID
	}
	if anyTask(v.soleWriters(false), runsThere) {
		r.Unverified = !v.isConfirmed(r)
		return
	}
	v.verified[v.name].runningSince = time.Time{}
	newer, complete := v.findNewer(ctx, r)
	if len(newer) == 0 {
		r.Unverified = !complete || !v.hasWaitingTask()
		return
	}
	for _, id := range append(newer, r.Node.ID) {
		r.MarkWritten(id)
		v.addFound(r, id)
	}
	r.Unplace()
	r.State = localvolume.Ambiguous
}

// isConfirmed reports whether the task on the recorded copy has gone on running for confirmTime.
func (v *volume) isConfirmed(r *localvolume.Record) bool {
	progress := v.verified[v.name]
	if !v.probe.inventories()[r.Node.ID].Answers {
		progress.runningSince = time.Time{}
		return false
	}
	if progress.runningSince.IsZero() {
		progress.runningSince = v.now
	}
	v.probe.incomplete = true // no event marks the end of that time
	return v.now.Sub(progress.runningSince) >= confirmTime
}

// findNewer returns the sorted IDs of the nodes that may have newer data than the recorded copy. complete is false if a
// node that is up has not answered.
func (v *volume) findNewer(ctx context.Context, r *localvolume.Record) (newer []string, complete bool) {
	complete = true
	for id, inventory := range v.probe.inventories() {
		switch {
		case v.verified[v.name].cleared[id]:
		case !inventory.Answers:
			complete = complete && (id == r.Node.ID || !v.probe.isUp(id))
		case inventory.Volumes[v.name].KeepsData && v.mayBeNewer(ctx, r, id):
			newer = append(newer, id)
		default:
			v.verified[v.name].cleared[id] = true
		}
	}
	slices.Sort(newer)
	return newer, complete
}

// mayBeNewer reports whether the data on a node is not what the record knows of that node.
func (v *volume) mayBeNewer(ctx context.Context, r *localvolume.Record, nodeID string) bool {
	known := r.CopyOn(nodeID)
	switch {
	case tasks.SameHost(v.view.Nodes.Get(nodeID), v.view.Nodes.Get(r.Node.ID)) || nodeID == r.Node.ID:
		return false
	case known == nil:
		return !v.probe.isEmpty(ctx, nodeID, v.name)
	case known.Origin != localvolume.Moved:
		return false // it may have changed in any case
	}
	ctx, cancel := context.WithTimeout(ctx, emptyTimeout)
	defer cancel()
	usage, err := v.probe.engines.Usage(ctx, nodeID, v.name, 0)
	return err != nil || usage.LastChange != known.LastChange
}
