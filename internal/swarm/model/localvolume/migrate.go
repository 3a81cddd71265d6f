package localvolume

import "time"

// This file migrates the records that earlier versions have stored.

// migrateRivals makes a record Ambiguous if 0.2.0 has marked a copy that may be newer than the current one.
func (r *Record) migrateRivals() {
	if r.findCopy(func(c Copy) bool { return c.Rival }) != nil {
		r.Move = nil
		r.MarkAmbiguous(time.Time{})
	}
}
