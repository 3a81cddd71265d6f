package volumes

import (
	"cmp"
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
	r := Get(tx.View, volume)
	switch {
	case r == nil:
		return errUnknown(volume)
	case r.State == localvolume.New && !r.Unverified, r.State == localvolume.Shared:
		return unmet("volume %s has no data on a node that could be given up (it is %s)", volume, r.State)
	}
	if err := CheckIdle(tx.View, r, ""); err != nil {
		return err
	}
	r.GiveUp(now)
	return Put(tx, r)
}

// Use makes a node the home of a volume. found is the answer of the node, or the zero value if it cannot be asked.
func Use(tx *store.Tx, volume, nodeID string, found localvolume.Facts, now time.Time) error {
	n := tx.Nodes.Get(nodeID)
	if n == nil {
		return errdefs.ErrNotFound.WithMessage("node " + nodeID + " not found")
	}
	r := cmp.Or(Get(tx.View, volume), &localvolume.Record{Name: volume})
	isHome := r.State == localvolume.Placed && r.Node.ID == nodeID && r.Move == nil
	if isHome && (!found.Exists || r.Matches(found)) {
		r.Unverified, r.Silent, r.Writer = false, nil, ""
		return cmp.Or(Put(tx, r), outdateStandbys(tx, volume, now))
	}
	if err := CheckIdle(tx.View, r, nodeID); err != nil {
		return err
	}
	hasRejoined := HasRejoined(tx.View, r.Node) && r.Node.Hostname == n.GetDescription().GetHostname()
	if hasRejoined && extension.CapabilitiesOf(n.GetDescription()).IsOld() {
		return unmet("upgrade skep on %s first: a release before 0.2.0 leaves the containers of the machine's former "+
			"node running, so two of them could write to %s", r.Node, volume)
	}
	if c := r.CopyOn(nodeID); c != nil && (c.Origin != localvolume.Found || c.Token != "" || c.Requested) {
		found.Token = "" // it may be retired meanwhile, so the volume controller asks again
	}
	r.GiveUp(now)
	r.Place(localvolume.NodeOf(n), true)
	r.Token, r.Writer = found.Token, found.Writer
	return Put(tx, r)
}

// CheckIdle returns an error if a volume is being moved, or if a task writes to a copy that may be current and is not
// on the chosen node.
func CheckIdle(v *store.View, r *localvolume.Record, chosen string) error {
	if r.Move != nil {
		return unmet("volume %s is being moved to %s; wait, or run skep volume move --cancel %[1]s", r.Name, r.Move.To)
	}
	for n := range v.Nodes.All() {
		if n.GetId() == chosen || (r.Node.ID != "" && n.GetId() != r.Node.ID) {
			continue
		}
		for _, t := range Occupants(v, n.GetId(), r.Name) {
			m, _ := MountOf(v, t, r.Name)
			service := t.GetServiceAnnotations().GetName()
			// A task that is stopping, or that of a job, counts only while its node is up. Otherwise the data of a lost
			// node could never be given up.
			counts := !tasks.NodeDown(n) || (tasks.Wanted(t) && t.GetJobIteration() == nil)
			if m.WritesAtHome() && r.SeparateCopy(service) == nil && counts {
				return unmet("task %s writes to volume %s on %s; stop it first, for example with docker service scale %s=0",
					swarmv1.TaskName(t), r.Name, localvolume.NodeOf(n), service)
			}
		}
	}
	return nil
}

// Removed records that a user has removed a volume from some nodes. With everywhere, the user has asked for
// all nodes, so the copies on nodes that have left the swarm are forgotten too. It reports whether the record
// has ended.
func Removed(tx *store.Tx, volume string, nodeIDs []string, everywhere bool) (ended bool, err error) {
	r := Get(tx.View, volume)
	hasCopy := func(id string) bool { return id == r.Node.ID || r.CopyOn(id) != nil }
	if r == nil || r.Move != nil || (!everywhere && !slices.ContainsFunc(nodeIDs, hasCopy)) {
		return false, nil
	}
	r.Copies = slices.DeleteFunc(r.Copies, func(c localvolume.Copy) bool {
		return slices.Contains(nodeIDs, c.Node.ID) || (everywhere && tx.Nodes.Get(c.Node.ID) == nil)
	})
	if r.State == localvolume.Placed && slices.Contains(nodeIDs, r.Node.ID) {
		if err := retokenStandbys(tx, r, ""); err != nil {
			return false, err
		}
	}
	isLost := r.State == localvolume.Missing || (r.State == localvolume.Placed && tx.Nodes.Get(r.Node.ID) == nil)
	if slices.Contains(nodeIDs, r.Node.ID) || (everywhere && isLost) {
		r.Unplace()
	}
	unplaced := r.State == localvolume.GivenUp || r.State == localvolume.Ambiguous
	if unplaced && len(r.Copies) == 0 {
		return true, cmp.Or(forgetAnonymous(tx, r), Delete(tx, volume))
	}
	if r.State == localvolume.Ambiguous && len(r.Copies) == 1 && r.Copies[0].Origin == localvolume.Found {
		r.Place(r.Copies[0].Node, true)
		r.Unverified = true
	}
	return false, Put(tx, r)
}
