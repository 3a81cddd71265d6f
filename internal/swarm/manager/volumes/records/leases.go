package records

import (
	"slices"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// Failovers returns the records of recent failovers, and of those that have left writes behind.
func Failovers(v *store.View) []*localvolume.Failover {
	return listJSON[localvolume.Failover](v, localvolume.FailoverKind)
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
