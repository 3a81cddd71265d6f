package failovercontroller

import (
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// This file migrates the failovers that versions before 0.5.0 have stored.

// migrateFailovers gives the records the renamed copies that an earlier release has kept only in a failover.
func migrateFailovers(tx *store.Tx) error {
	for _, f := range records.Failovers(tx.View) {
		if f.IsInRecords {
			continue
		}
		for name, place := range f.Places {
			r := records.Get(tx.View, name)
			if r == nil || localvolume.OlderSince(place).IsZero() {
				continue
			}
			r.AddCopy(localvolume.Copy{Node: f.From, Place: place, IsRenamed: true, Origin: localvolume.Abandoned, Since: f.At})
			if err := records.Put(tx, r); err != nil {
				return err
			}
		}
		f.IsInRecords = true
		if err := records.PutJSON(tx, localvolume.FailoverKind, f.ID, f); err != nil {
			return err
		}
	}
	return nil
}
