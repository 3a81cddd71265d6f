package volumes

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Failovers returns the records of recent failovers, and of those that have left writes behind.
func Failovers(v *store.View) []*localvolume.Failover {
	return listJSON[localvolume.Failover](v, localvolume.FailoverKind)
}

// CheckFailover returns the standby of a volume, or the reason why it cannot become the current data now.
//
// The result has only the volumes that the failover takes. A volume stays out if it has a newer standby, if it has moved
// to another home, or if the constraints of its followers now exclude the standby's node.
func CheckFailover(v *store.View, volume string) (*localvolume.Standby, error) {
	s, err := usableStandby(v, volume)
	if err != nil {
		return nil, err
	}
	return s, checkExpired(v, s)
}

func usableStandby(v *store.View, volume string) (*localvolume.Standby, error) {
	if Get(v, volume) == nil {
		return nil, errUnknown(volume)
	}
	s := StandbyOf(v, volume)
	if s == nil {
		return nil, unmet("volume %s has no standby with a complete copy; see skep volume ls", volume)
	}
	if tasks.NodeDown(v.Nodes.Get(s.Node.ID)) {
		return nil, unmet("the standby of volume %s is on %s, which is down", volume, s.Node)
	}
	in, n := scope{view: v, users: Users(v), forStandby: true}, v.Nodes.Get(s.Node.ID)
	g := in.partOf(Get(v, volume))
	for _, name := range s.Volumes() {
		part := in.partOf(Get(v, name))
		hasMoved := g.Home().ID != "" && part.Home().ID != "" && part.Home().ID != g.Home().ID
		if name != volume && (hasMoved || StandbyOf(v, name).ID != s.ID || part.checkConstraints(n) != nil) {
			delete(s.Tokens, name)
		} else {
			g = union(g, part)
		}
	}
	if WhyUnreadable(v, s.Volumes()) == "" {
		return nil, unmet("%s is up, and has newer data than the standby; to keep that, move the data instead. If the "+
			"machine has just failed, wait until it is Down. If its disk is broken, shut it down first", Get(v, volume).Node)
	}
	for name := range s.Tokens {
		if err := CheckIdle(v, Get(v, name), ""); err != nil {
			return nil, err
		}
	}
	if err := cmp.Or(checkActive(n), g.checkConstraints(n), g.checkMounts(n), g.checkRoom(n, nil)); err != nil {
		return nil, err
	}
	return s, nil
}

// checkExpired returns an error if the home may still serve some data of a standby under a lease.
func checkExpired(v *store.View, s *localvolume.Standby) error {
	for name := range s.Tokens {
		l := LeaseOf(v, name)
		if l == nil || l.State == localvolume.Offered || l.State == localvolume.Expired {
			continue
		}
		if tasks.NodeDown(v.Nodes.Get(l.Home.ID)) { // or else CheckIdle knows what writes there
			return unmet("%s may serve until its lease has expired; try again in a minute", l.Home)
		}
	}
	return nil
}

// CheckAutomatic is CheckFailover for the data of a lease, if no user has asked for it. It ignores whether the lease has
// expired yet.
func CheckAutomatic(v *store.View, l *localvolume.Lease) (*localvolume.Standby, error) {
	switch {
	case l.State == localvolume.Offered:
		return nil, unmet("%s has not confirmed its lease", l.Home)
	case l.IsManual:
		return nil, unmet("a user has begun the failover")
	case extension.ShutdownOf(v.Nodes.Get(l.Home.ID)) != extension.NoShutdown:
		return nil, unmet("%s was shut down with its data, and is expected back", l.Home)
	}
	s, err := usableStandby(v, l.Volumes[0])
	if err != nil {
		return nil, err
	}
	if s.ID != l.Standby || !slices.Equal(s.Volumes(), l.Volumes) {
		return nil, unmet("%s cannot take all the data; check the constraints of its services", l.Witness)
	}
	if !s.Replaced.IsZero() {
		return nil, unmet("the copy is from before the last restore or import")
	}
	for _, p := range Protections(v) {
		if !slices.ContainsFunc(l.Volumes, p.Has) {
			continue
		}
		if !l.LastContact.IsZero() && p.isOverdue(s.Time, l.LastContact) {
			return nil, unmet("the copy was stale, %s old, when %s was lost", l.LastContact.Sub(s.Time).Round(time.Second), l.Home)
		}
		for _, r := range p.Records {
			// The home may have created a volume without reporting it. The tasks that also mount that one would wait for it.
			isNeeded := !isOnlyReserved(r) && slices.ContainsFunc(l.Volumes, p.partOf(r).Has)
			_, exists := p.Tokens()[r.Name]
			if s.Tokens[r.Name] == "" && (exists || isNeeded) {
				return nil, unmet("the copy lacks a part of the data")
			}
		}
	}
	return s, nil
}

// InstallStandby puts the data of a standby into the volumes of its node, and sets s.Time to the time of that data. It
// returns the node's answers afterwards. begin runs in a transaction before any file changes.
//
// That transaction stores that the paths have passed their check. An interrupted installation can then be repeated over
// its own files.
func InstallStandby(
	ctx context.Context, st *store.Store, engines localvolume.Engines, s *localvolume.Standby, begin func(*store.Tx) error,
) (found map[string]localvolume.Facts, err error) {
	if err := CheckStandbyPaths(ctx, st.View(), engines, s); err != nil {
		return nil, err
	}
	err = st.Update(ctx, func(tx *store.Tx) error {
		return cmp.Or(begin(tx), ChangeStandby(tx, s.ID, func(stored *localvolume.Standby) {
			stored.Installs++
			stored.Installing, s.Installs = true, stored.Installs
		}))
	})
	if err != nil {
		return nil, err
	}
	s.Replaces, found = map[string]localvolume.Former{}, map[string]localvolume.Facts{}
	for name := range s.Tokens {
		r := Get(st.View(), name)
		switch c := r.CopyOn(s.Node.ID); {
		case c != nil && c.Origin == localvolume.Moved && r.Move != nil: // after a loss, any copy may be of value
			s.Replaces[name] = localvolume.Former{Expendable: c.LastChange}
		case c != nil:
			s.Replaces[name] = localvolume.Former{Since: c.Since}
		}
	}
	s.Time, err = engines.InstallStandby(ctx, s, false)
	for name := range s.Tokens {
		if err == nil {
			found[name], err = engines.Inspect(ctx, s.Node.ID, name)
		}
	}
	if err != nil {
		return nil, unmet("%v", err)
	}
	return found, nil
}

// FailOver makes the node of a standby the home of its volumes. found is the result of InstallStandby.
func FailOver(tx *store.Tx, s *localvolume.Standby, found map[string]localvolume.Facts, now time.Time) error {
	if err := checkExpired(tx.View, s); err != nil {
		return err
	}
	event := &localvolume.Failover{ID: randomid.New(), To: s.Node, At: now, DataTime: s.Time, Copies: map[string]string{}}
	for _, name := range s.Volumes() {
		r := cmp.Or(Get(tx.View, name), &localvolume.Record{Name: name})
		if err := cmp.Or(moveReservations(tx, r, s.Node, false), Use(tx, name, s.Node.ID, found[name], now)); err != nil {
			return err
		}
		if err := keepMovedCopies(tx, r, s.Time); err != nil {
			return err
		}
		event.From, event.Owner = cmp.Or(event.From, r.Node), cmp.Or(event.Owner, r.OwnerText())
		if localvolume.Outermost(s.Volumes(), name) == name {
			event.Copies[name] = ""
		}
		// The lease ends in this transaction. Otherwise a returning home could hold it again for a moment.
		if l := LeaseOf(tx.View, name); l != nil {
			event.IsAutomatic, event.LastContact = l.State == localvolume.Expired && !l.IsManual, l.LastContact
			if err := DeleteJSON(tx, localvolume.LeaseKind, l.ID); err != nil {
				return err
			}
		}
	}
	err := ChangeStandby(tx, s.ID, func(stored *localvolume.Standby) { *stored = *stored.Without(s.Tokens) })
	return cmp.Or(err, PutJSON(tx, localvolume.FailoverKind, event.ID, event))
}

// keepMovedCopies lets later moves replace the copies that moves have left before the standby's round. All their data
// went into the standby, so the failover has not given them up. before is the record without the failover.
func keepMovedCopies(tx *store.Tx, before *localvolume.Record, round time.Time) error {
	r := Get(tx.View, before.Name)
	for _, old := range before.Copies {
		if c := r.CopyOn(old.Node.ID); c != nil && old.Origin == localvolume.Moved && old.Since.Before(round) {
			c.Origin = localvolume.Moved
		}
	}
	return Put(tx, r)
}
