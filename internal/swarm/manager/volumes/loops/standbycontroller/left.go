package standbycontroller

import (
	"context"
	"errors"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// tidy removes the copies that moves have left. A copy that has changed, or that a container refers to, stays for a user.
func (c Controller) tidy(ctx context.Context, s step) error {
	for _, left := range s.protection.LeftCopies() {
		if err := c.removeLeft(ctx, left); err != nil {
			return err
		}
	}
	return nil
}

func (c Controller) removeLeft(ctx context.Context, left datagroup.LeftCopy) error {
	err := c.changeLeft(ctx, left, func(_ *localvolume.Record, stored *localvolume.Copy) { stored.Removing = true })
	if err != nil {
		return err
	}
	isGone, err := c.Engines.RemoveLeftCopy(ctx, left.Node.ID, left.Volume, left.LastChange)
	if err != nil {
		return err
	}
	return c.changeLeft(ctx, left, func(r *localvolume.Record, stored *localvolume.Copy) {
		if isGone {
			r.RemoveCopyOn(left.Node.ID)
			return
		}
		stored.Removing = false
		stored.Origin = localvolume.Found
	})
}

// changeLeft edits the record with a left copy, unless that copy has changed or an operation has begun.
func (c Controller) changeLeft(ctx context.Context, left datagroup.LeftCopy, edit func(*localvolume.Record, *localvolume.Copy)) error {
	return c.Store.Update(ctx, func(tx *store.Tx) error {
		r := records.Get(tx.View, left.Volume)
		stored := r.CopyOn(left.Node.ID)
		if stored == nil || stored.Origin != localvolume.Moved || stored.LastChange != left.LastChange || r.Move != nil {
			return errors.New("the record of " + left.Volume + " has changed")
		}
		edit(r, stored)
		return records.Put(tx, r)
	})
}

// declineLeftCopy records that the node of a new standby has failed, so that the copy which a move has left there does not
// draw the standby to that node again.
func declineLeftCopy(tx *store.Tx, s step) error {
	r := records.Get(tx.View, s.protection.Records[0].Name)
	left := r.CopyOn(s.standby.Node.ID)
	if left == nil {
		return nil
	}
	left.Declined = true
	return records.Put(tx, r)
}
