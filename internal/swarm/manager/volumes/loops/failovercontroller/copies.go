package failovercontroller

import (
	"cmp"
	"context"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// copiesInterval is the time between two looks at the records of failovers.
const copiesInterval = time.Second

// followCopies keeps Failover.Copies as the records of the volumes have it, and removes the failovers that have nothing
// more to report.
func (c Controller) followCopies(ctx context.Context) {
	for backoff.Sleep(ctx, copiesInterval) == nil {
		if len(records.Failovers(c.Store.View())) == 0 {
			continue
		}
		_ = c.Store.Update(ctx, func(tx *store.Tx) error { // the next look repeats it
			for _, f := range records.Failovers(tx.View) {
				if err := updateFailover(tx, f); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

func updateFailover(tx *store.Tx, f *localvolume.Failover) error {
	if n := records.RejoinedAs(tx.View, f.From); n != nil {
		f.From = localvolume.NodeOf(n)
	}
	if !f.IsInRecords {
		if err := addToRecords(tx, f); err != nil {
			return err
		}
	}
	for name, place := range f.Copies {
		r := records.Get(tx.View, name)
		switch given := r.GivenUpAt(f.At); {
		case given == nil: // a user has deleted or chosen it
			delete(f.Copies, name)
		case given.Place != "" && r.Owner == "": // no service writes to it
			delete(f.Copies, name)
		default:
			f.Copies[name] = cmp.Or(given.Place, place)
		}
	}
	if len(f.Copies) == 0 && time.Since(f.At) > localvolume.FailoverNews {
		return records.DeleteJSON(tx, localvolume.FailoverKind, f.ID)
	}
	return records.PutJSON(tx, localvolume.FailoverKind, f.ID, f)
}
