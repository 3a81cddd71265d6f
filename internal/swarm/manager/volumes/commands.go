package volumes

import (
	"slices"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// GiveUp gives up the data of a volume, so that its next writer starts with an empty one. No file is deleted.
func GiveUp(tx *store.Tx, volume string, now time.Time) error {
	r, err := idleRecord(tx.View, volume)
	if err != nil {
		return err
	}
	switch r.State {
	case localvolume.New, localvolume.Shared:
		return unmet("volume %s has no data on a node that could be given up (it is %s)", volume, r.State)
	case localvolume.GivenUp:
		return nil
	}
	r.GiveUp(now)
	return Put(tx, r)
}

// Use makes the copy of a volume on a node the current one. The caller must have checked that the node has
// the volume, as far as that can be known.
func Use(tx *store.Tx, volume, nodeID string, now time.Time) error {
	n := tx.Nodes.Get(nodeID)
	if n == nil {
		return errdefs.ErrNotFound.WithMessage("node " + nodeID + " not found")
	}
	r := Get(tx.View, volume)
	switch {
	case r == nil:
		r = &localvolume.Record{Name: volume}
	case r.State == localvolume.Placed && r.Node.ID == nodeID:
		r.DropRival()
		r.Unverified = false
		return Put(tx, r)
	default:
		if _, err := idleRecord(tx.View, volume); err != nil {
			return err
		}
	}
	former := tx.Nodes.Get(r.Node.ID)
	hasRejoined := HasRejoined(tx.View, former) && r.Node.Hostname == n.GetDescription().GetHostname()
	if hasRejoined && extension.CapabilitiesOf(n.GetDescription()).IsOld() {
		return unmet("upgrade skep on %s first: a release before 0.2.0 leaves the containers of the machine's former "+
			"node running, so two of them could write to %s", r.Node, volume)
	}
	r.GiveUp(now)
	r.Place(localvolume.NodeOf(n), true)
	return Put(tx, r)
}

// idleRecord returns the record of a volume, or an error if the volume is being moved or written to.
func idleRecord(v *store.View, volume string) (*localvolume.Record, error) {
	r := Get(v, volume)
	if r == nil {
		return nil, errUnknown(volume)
	}
	if r.Move != nil {
		return nil, unmet("volume %s is being moved to %s; wait, or run skep volume move --cancel %[1]s",
			volume, r.Move.To)
	}
	if r.State != localvolume.Placed {
		return r, nil
	}
	// A task that is stopping counts only while its node is up. Otherwise the data of a lost node could never
	// be given up.
	reachable := !tasks.NodeDown(v.Nodes.Get(r.Node.ID))
	for _, t := range Occupants(v, r.Node.ID, volume) {
		m, _ := MountOf(v, t, volume)
		if m.Writes && !tasks.IsGlobal(v.Services.Get(t.GetServiceId())) && (reachable || tasks.Wanted(t)) {
			return nil, unmet("task %s writes to volume %s on %s; "+
				"stop it first, for example with docker service scale %s=0",
				swarmv1.TaskName(t), volume, r.Node, t.GetServiceAnnotations().GetName())
		}
	}
	return r, nil
}

// Removed records that a user has removed a volume from some nodes. With everywhere, the user has asked for
// all nodes, so the copies on nodes that have left the swarm are forgotten too. It reports whether the record
// has ended.
func Removed(tx *store.Tx, volume string, nodeIDs []string, everywhere bool) (ended bool, err error) {
	r := Get(tx.View, volume)
	if r == nil || r.Move != nil {
		return false, nil
	}
	r.Copies = slices.DeleteFunc(r.Copies, func(c localvolume.Copy) bool {
		return slices.Contains(nodeIDs, c.Node.ID) || (everywhere && tx.Nodes.Get(c.Node.ID) == nil)
	})
	if slices.Contains(nodeIDs, r.Node.ID) || (everywhere && r.State == localvolume.Missing) {
		r.Unplace()
	}
	unplaced := r.State == localvolume.GivenUp || r.State == localvolume.Ambiguous
	if unplaced && len(r.Copies) == 0 {
		return true, Delete(tx, volume)
	}
	return false, Put(tx, r)
}
