package failovercontroller

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// absenceMemory is how long the absences of a home add up.
const absenceMemory = 5 * time.Minute

// absences has the recent periods in which the home of each lease was down, by the lease's ID. A new leader begins with none.
//
// A home that returns in time holds its lease again, and the next wait begins at zero. So a link that keeps failing would never
// lead to a failover. Instead, the stack leaves once the absences add up to one wait. A shorter lease than
// that of skep.failover=auto does not lower that sum, or else two restarts of skep could cause a failover.
type absences map[string][]absence

// absence has no end while it lasts.
type absence struct{ began, ended time.Time }

// update notes the homes that have gone or returned.
func (all absences) update(v *store.View, leases []*localvolume.Lease, now time.Time) {
	maps.DeleteFunc(all, func(id string, _ []absence) bool {
		return !slices.ContainsFunc(leases, func(l *localvolume.Lease) bool { return l.ID == id })
	})
	for _, l := range leases {
		list := slices.DeleteFunc(all[l.ID], func(a absence) bool { return !a.ended.IsZero() && now.Sub(a.ended) > absenceMemory })
		isOpen := len(list) > 0 && list[len(list)-1].ended.IsZero()
		switch {
		case l.State == localvolume.Expired: // the standby has had its turn
			list = nil
		case l.State == localvolume.Revoked && !isOpen && tasks.NodeDown(v.Nodes.Get(l.Home.ID)):
			list = append(list, absence{began: now})
		case l.State == localvolume.Held && isOpen:
			list[len(list)-1].ended = now
		}
		all[l.ID] = list
	}
}

// patienceWith returns how much longer a home that has just gone may stay away. isUnsteady is false if it has no earlier
// absence that counts.
func (all absences) patienceWith(l *localvolume.Lease, now time.Time) (left time.Duration, isUnsteady bool) {
	list := all[l.ID]
	if len(list) < 2 || !list[len(list)-1].ended.IsZero() {
		return 0, false
	}
	left = max(l.Wait(), localvolume.WaitFor(localvolume.LeaseTime))
	for _, a := range list {
		left -= cmp.Or(a.ended, now).Sub(a.began)
	}
	return max(left, 0), true
}
