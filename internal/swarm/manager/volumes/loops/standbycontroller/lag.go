package standbycontroller

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/skep/skep/internal/lib/lastseen"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// lagAfter returns the lag to store after a round of some length. It is ahead of the true one by localvolume.RoundSlack. So the
// next round ends before the true lag has caught up, and only a late one causes further writes.
func (s step) lagAfter(took time.Duration) time.Duration {
	if !s.protection.FailsOver() {
		return 0
	}
	return max(s.protection.Interval, took) + localvolume.RoundSlack
}

// lags has this leader's count of localvolume.Standby.Lag.
//
// Only durations on this leader's monotonic clock go into the count. A time without a leader does not, because no manager
// renews a lease then. A new leader goes on from the stored lag.
type lags struct {
	byStandby map[string]lag
	confirmed *lastseen.Table // Controller.Confirmed
}

// lag is the count for one copy.
type lag struct {
	// copyTime identifies the copy. Its lag was base at the time since.
	copyTime time.Time
	base     time.Duration
	since    time.Time
	// isInherited is set if the copy is from before this leader's term.
	isInherited bool
}

// isInherited reports whether a standby needs a round because only an upper limit of its lag or its age is known.
func (all lags) isInherited(s *localvolume.Standby) bool {
	known := all.byStandby[s.ID]
	return (s.Lag > 0 || s.IsUnchanged) && known.isInherited && known.copyTime.Equal(s.Time)
}

// count raises the stored lag of each standby before the true one passes it. While a lease is revoked, the stored lag stays.
// It also clears IsUnchanged before a round is late.
func (all lags) count(ctx context.Context, state *store.Store) error {
	view := state.View()
	standbys := records.Standbys(view)
	maps.DeleteFunc(all.byStandby, func(id string, _ lag) bool {
		return !slices.ContainsFunc(standbys, func(s *localvolume.Standby) bool { return s.ID == id })
	})
	const ahead = 2 * planInterval // the next count may be that much later
	for _, s := range standbys {
		known := all.of(s)
		counted := known.base + time.Since(known.since)
		isLate := s.IsUnchanged && time.Since(known.since)+ahead >= s.Interval+localvolume.RoundSlack
		isBehind := s.Lag > 0 && counted+ahead >= s.Lag && !isRevoked(view, s)
		if !isLate && !isBehind {
			continue
		}
		edit := func(stored *localvolume.Standby) {
			if !stored.Time.Equal(s.Time) {
				return
			}
			if isBehind {
				stored.Lag = counted + max(localvolume.RoundSlack, counted/10)
			}
			if isLate {
				stored.IsUnchanged = false
				stored.Confirmed = all.confirmed.Last(s.ID, stored.Confirmed)
			}
		}
		if err := state.Update(ctx, func(tx *store.Tx) error { return records.ChangeStandby(tx, s.ID, edit) }); err != nil {
			return err
		}
	}
	return nil
}

// of returns the count of a standby. It begins a new one if the standby has another copy, or a round has confirmed its copy.
func (all lags) of(s *localvolume.Standby) lag {
	known, isKnown := all.byStandby[s.ID]
	confirmed := all.confirmed.Last(s.ID, time.Time{})
	switch {
	case !isKnown:
		known = lag{copyTime: s.Time, base: s.Lag, since: time.Now(), isInherited: true}
	case !confirmed.Before(s.Time) && !confirmed.IsZero():
		known = lag{copyTime: s.Time, since: confirmed}
	case !known.copyTime.Equal(s.Time):
		known = lag{copyTime: s.Time, base: s.LastRound.Took + planInterval, since: time.Now()}
	}
	all.byStandby[s.ID] = known
	return known
}

func isRevoked(v *store.View, s *localvolume.Standby) bool {
	return slices.ContainsFunc(records.Leases(v), func(l *localvolume.Lease) bool { return l.Standby == s.ID && l.IsRevoked() })
}
