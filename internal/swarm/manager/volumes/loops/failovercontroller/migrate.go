package failovercontroller

import (
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// This file migrates the failovers that versions before 0.5.0 have stored.

// addToRecords gives the records the renamed copies that an earlier release has kept only in a failover.
func addToRecords(tx *store.Tx, f *localvolume.Failover) error {
	for name, place := range f.Copies {
		r := records.Get(tx.View, name)
		if r == nil || localvolume.OlderSince(place).IsZero() {
			continue
		}
		r.AddRenamed(localvolume.Copy{Node: f.From, Place: place, Origin: localvolume.Abandoned, Since: f.At})
		if err := records.Put(tx, r); err != nil {
			return err
		}
	}
	f.IsInRecords = true
	return nil
}
