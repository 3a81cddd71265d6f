package volumecontroller

import (
	"context"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/localvolume"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

// This file is for records with the mark Unverified. If one is outdated, another node has data that it does not know.

// confirmTime is how long a task from a backup must stay running while its node answers. The node would have reported
// by then that the task is gone.
const confirmTime = 30 * time.Second

// verifications is what has been found out about such records. It lasts across passes.
type verifications struct {
	// runningSince has the time since which a task runs on the recorded copy, by volume.
	runningSince map[string]time.Time
	// cleared has the nodes that are known to have no newer data.
	cleared map[volumeOnNode]bool
}

type volumeOnNode struct{ volume, nodeID string }

func newVerifications() *verifications {
	return &verifications{runningSince: map[string]time.Time{}, cleared: map[volumeOnNode]bool{}}
}

// verify ends the mark Unverified once it is known whether the recorded copy is still the current one. If another
// one may be newer, a user must choose. Nodes that are down may return, so the mark stays until a task needs the volume.
func (v *volume) verify(ctx context.Context, r *localvolume.Record) {
	if !r.Unverified {
		return
	}
	runsThere := func(t *swarmv1.Task) bool {
		return tasks.Wanted(t) && tasks.Running(t) && t.GetNodeId() == r.Node.ID
	}
	if anyTask(v.soleWriters(false), runsThere) {
		r.Unverified = !v.isConfirmed(r)
		return
	}
	delete(v.verified.runningSince, v.name)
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
	since := v.verified.runningSince
	if !v.probe.inventories()[r.Node.ID].Answers {
		delete(since, v.name)
		return false
	}
	if since[v.name].IsZero() {
		since[v.name] = v.now
	}
	v.probe.incomplete = true // no event marks the end of that time
	return v.now.Sub(since[v.name]) >= confirmTime
}

// findNewer returns the sorted IDs of the nodes that may have newer data than the recorded copy. complete is false if a
// node that is up has not answered.
func (v *volume) findNewer(ctx context.Context, r *localvolume.Record) (newer []string, complete bool) {
	complete = true
	for id, inventory := range v.probe.inventories() {
		at := volumeOnNode{v.name, id}
		switch {
		case v.verified.cleared[at]:
		case !inventory.Answers:
			complete = complete && (id == r.Node.ID || !v.probe.isUp(id))
		case inventory.Volumes[v.name].KeepsData && v.mayBeNewer(ctx, r, id):
			newer = append(newer, id)
		default:
			v.verified.cleared[at] = true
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
