package records

import (
	"slices"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// Failovers returns the records of the last failovers, and of all that have left writes behind.
func Failovers(v *store.View) []*localvolume.Failover {
	return listJSON[localvolume.Failover](v, localvolume.FailoverKind)
}

// HasLostWrites reports whether a copy in r has the writes that a failover has lost. c may be nil.
func HasLostWrites(v *store.View, r *localvolume.Record, c *localvolume.Copy) bool {
	return c != nil && c.Origin == localvolume.Abandoned &&
		slices.ContainsFunc(Failovers(v), func(f *localvolume.Failover) bool { return f.GaveUp(r, *c) })
}

// LostCopies returns the copies with the writes that a failover has lost, by outermost volume.
func LostCopies(v *store.View, f *localvolume.Failover) map[string]*localvolume.Copy {
	copies := map[string]*localvolume.Copy{}
	for _, name := range f.Volumes() {
		if c := f.LostCopy(Get(v, name)); c != nil {
			copies[name] = c
		}
	}
	return copies
}

// Leases returns all leases. The caller may modify them.
func Leases(v *store.View) []*localvolume.Lease {
	return listJSON[localvolume.Lease](v, localvolume.LeaseKind)
}

// LeaseOf returns the lease of a volume, or nil. No volume has two.
func LeaseOf(v *store.View, volume string) *localvolume.Lease {
	for _, l := range listJSONWith[localvolume.Lease](v, localvolume.LeaseKind, volume) {
		if slices.Contains(l.Volumes, volume) {
			return l
		}
	}
	return nil
}
