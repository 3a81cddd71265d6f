package replacement

import (
	"cmp"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// GiveUp gives up the data of a volume, so that its next writer starts with an empty one. No file is deleted.
func GiveUp(tx *store.Tx, volume string, now time.Time) error {
	r := records.Get(tx.View, volume)
	switch {
	case r == nil:
		return records.Unknown(volume)
	case r.State == localvolume.New && !r.Unverified, r.State == localvolume.Shared:
		return records.Conflict("volume %s has no data on a node that could be given up (it is %s)", volume, r.State)
	}
	if err := records.CheckIdle(tx.View, r, ""); err != nil {
		return err
	}
	if err := abandonStandbys(tx, r); err != nil {
		return err
	}
	r.GiveUp(now)
	return records.Put(tx, r)
}

// Use makes a node the home of a volume. found is the answer of the node, or the zero value if it cannot be asked.
func Use(tx *store.Tx, volume, nodeID string, found localvolume.Facts, now time.Time) error {
	n := tx.Nodes.Get(nodeID)
	if n == nil {
		return errdefs.ErrNotFound.WithMessage("node " + nodeID + " not found")
	}
	r := cmp.Or(records.Get(tx.View, volume), &localvolume.Record{Name: volume})
	isHome := r.State == localvolume.Placed && r.Node.ID == nodeID && r.Move == nil
	if isHome && (!found.Exists || r.Matches(found)) {
		r.Unverified, r.Silent, r.Writer = false, nil, ""
		if err := records.Put(tx, r); err != nil {
			return err
		}
		return outdateStandbys(tx, volume, now)
	}
	if err := records.CheckIdle(tx.View, r, nodeID); err != nil {
		return err
	}
	return makeCurrent(tx, r, nodeID, found, now)
}

// makeCurrent is Use for a caller that knows that the home no longer serves. It modifies r.
func makeCurrent(tx *store.Tx, r *localvolume.Record, nodeID string, found localvolume.Facts, now time.Time) error {
	n := tx.Nodes.Get(nodeID)
	if extension.IsTooOld(n) { // it may have left the containers of the machine's former node running
		return records.Conflict("%v", compat.TooOld(localvolume.NodeOf(n).String()))
	}
	if c := r.CopyOn(nodeID); c != nil && (c.Origin != localvolume.Found || c.Token != "" || c.Requested) {
		found.Token = "" // it may be retired meanwhile, so the volume controller asks again
	}
	if r.Node.ID != nodeID {
		if err := abandonStandbys(tx, r); err != nil {
			return err
		}
	}
	r.GiveUp(now)
	r.Place(localvolume.NodeOf(n), true)
	r.Token, r.Writer = found.Token, found.Writer
	return records.Put(tx, r)
}

// Removed records that a user has removed a volume from some nodes. With everywhere, the user has asked for
// all nodes, so the copies on nodes that have left the swarm are forgotten too. It reports whether the record
// has ended.
func Removed(tx *store.Tx, volume string, nodeIDs []string, everywhere bool) (ended bool, err error) {
	r := records.Get(tx.View, volume)
	hasCopy := func(id string) bool { return id == r.Node.ID || r.CopyOn(id) != nil }
	if r == nil || r.Move != nil || (!everywhere && !slices.ContainsFunc(nodeIDs, hasCopy)) {
		return false, nil
	}
	r.Copies = slices.DeleteFunc(r.Copies, func(c localvolume.Copy) bool {
		isGone := slices.Contains(nodeIDs, c.Node.ID) || (everywhere && tx.Nodes.Get(c.Node.ID) == nil)
		return isGone && !c.IsRenamed
	})
	if r.State == localvolume.Placed && slices.Contains(nodeIDs, r.Node.ID) {
		if err := records.RetokenStandbys(tx, r, ""); err != nil {
			return false, err
		}
	}
	isLost := r.State == localvolume.Missing || (r.State == localvolume.Placed && tx.Nodes.Get(r.Node.ID) == nil)
	if slices.Contains(nodeIDs, r.Node.ID) || (everywhere && isLost) {
		r.Unplace()
	}
	unplaced := r.State == localvolume.GivenUp || r.State == localvolume.Ambiguous
	left := r.Mountable()
	if unplaced && len(left) == 0 {
		return true, deleteRecord(tx, r)
	}
	if r.State == localvolume.Ambiguous && len(left) == 1 && left[0].Origin == localvolume.Found {
		r.Place(left[0].Node, true)
		r.Unverified = true
	}
	return false, records.Put(tx, r)
}

// deleteRecord removes a record, and takes the volume away from its replica if it is an anonymous one.
func deleteRecord(tx *store.Tx, r *localvolume.Record) error {
	if s := tx.Services.ByName(r.Owner); slices.ContainsFunc(s.GetAnonymousVolumes(), records.HasName(r.Name)) {
		s = store.Copy(s)
		s.AnonymousVolumes = slices.DeleteFunc(slices.Clone(s.GetAnonymousVolumes()), records.HasName(r.Name))
		if err := tx.Update(s); err != nil {
			return err
		}
	}
	return records.Delete(tx, r.Name)
}

// Reserve makes a node the home of a directory that its first task will create there.
func Reserve(tx *store.Tx, name string, n *swarmv1.Node) error {
	r := records.GetOrNew(tx.View, name)
	switch {
	case r.Node.ID == n.GetId():
		return nil
	case !localvolume.IsDirectory(name) || !records.MayGetHome(r):
		return records.Conflict("%s has got data meanwhile; see skep volume ls, and deploy again", name)
	}
	r.Place(localvolume.NodeOf(n), false)
	r.Reserved = true
	return records.Put(tx, r)
}

// SetStack gives data without an owner to the stack that is about to mount it. The stack's other new data then joins it,
// whichever service starts first.
func SetStack(tx *store.Tx, name, stack string) error {
	r := records.Get(tx.View, name)
	if r == nil || r.Owner != "" || stack == "" {
		return nil
	}
	r.Stack = stack
	return records.Put(tx, r)
}

// abandonStandbys tells the standbys of a volume that the data which they are a copy of is no longer current.
//
// A new token would show that too, but the next data may have the same one. The root directories of two disks do if the
// disks were formatted in the same second, or made from one image. So do all single files.
func abandonStandbys(tx *store.Tx, r *localvolume.Record) error {
	return records.RetokenStandbys(tx, r, "former-"+r.Token)
}

// outdateStandbys tells the standbys of a volume that a user may have replaced its data at the home.
func outdateStandbys(tx *store.Tx, volume string, now time.Time) error {
	for _, s := range records.Standbys(tx.View) {
		if _, isCopied := s.Tokens[volume]; isCopied {
			s.Replaced = now
			if err := records.PutStandby(tx, s); err != nil {
				return err
			}
		}
	}
	return nil
}
