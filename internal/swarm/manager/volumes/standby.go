package volumes

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// Standbys returns all standbys, those with the newest data first. The caller may modify them.
func Standbys(v *store.View) (all []*localvolume.Standby) {
	for r := range v.Resources.ByKind(localvolume.StandbyKind) {
		s := new(localvolume.Standby)
		if json.Unmarshal(r.GetPayload().GetValue(), s) != nil {
			continue
		}
		if n := RejoinedAs(v, s.Node); n != nil {
			s.Node, s.Inherited = localvolume.NodeOf(n), s.Time
		}
		all = append(all, s)
	}
	slices.SortStableFunc(all, func(a, b *localvolume.Standby) int { return b.Time.Compare(a.Time) })
	return all
}

// PutStandby creates or replaces the record of a standby.
func PutStandby(tx *store.Tx, s *localvolume.Standby) error {
	payload, _ := json.Marshal(s) // it cannot fail
	return putResource(tx, localvolume.StandbyKind, standbyResource(s), payload)
}

// DeleteStandby removes the record of a standby, if there is one.
func DeleteStandby(tx *store.Tx, s *localvolume.Standby) error {
	if r := tx.Resources.ByName(standbyResource(s)); r != nil {
		return tx.Delete(r)
	}
	return nil
}

func standbyResource(s *localvolume.Standby) string { return localvolume.StandbyKind + "/" + s.ID }

// retokenStandbys tells the standbys of a volume that its data has a new token, or was removed if that is empty.
func retokenStandbys(tx *store.Tx, r *localvolume.Record, token string) error {
	for _, s := range Standbys(tx.View) {
		if r.Token == "" || s.Tokens[r.Name] != r.Token {
			continue
		}
		if s.Tokens[r.Name] = token; token == "" {
			delete(s.Tokens, r.Name)
		}
		if err := PutStandby(tx, s); err != nil {
			return err
		}
	}
	return nil
}

// Abandoned returns the tokens in a standby of the data that a user has given up, or replaced by another copy.
func Abandoned(v *store.View, s *localvolume.Standby) map[string]string {
	tokens := map[string]string{}
	for name, token := range s.Tokens {
		r := Get(v, name)
		if r == nil || r.NeverHadHome() || r.State == localvolume.GivenUp || (r.Token != "" && r.Token != token) {
			tokens[name] = token
		}
	}
	return tokens
}

func withoutAbandoned(v *store.View, s *localvolume.Standby) *localvolume.Standby {
	return s.Without(Abandoned(v, s))
}

// WhyUnreadable says why the current data of some volumes is not certainly at hand, or returns "". Their standbys may
// be all that is left then, so they stay as they are.
func WhyUnreadable(v *store.View, names []string) string {
	for _, name := range names {
		switch r := Get(v, name); {
		case r == nil, r.State != localvolume.Placed, r.Unverified:
			return name + " has no verified current copy"
		case tasks.NodeDown(v.Nodes.Get(r.Node.ID)):
			return "its home " + r.Node.String() + " is down"
		case r.Move != nil:
			return name + " is being moved"
		case r.Token == "":
			return r.Node.String() + " has not identified " + name + " yet, which needs skep 0.3.0 beside its engine"
		}
	}
	return ""
}

// StandbyOf returns the standby with the newest data of a volume, or nil. The result lacks the Abandoned volumes.
func StandbyOf(v *store.View, volume string) *localvolume.Standby {
	for _, s := range Standbys(v) {
		if s.Tokens[volume] != "" && !s.Time.IsZero() && Abandoned(v, s)[volume] == "" {
			return withoutAbandoned(v, s)
		}
	}
	return nil
}

// DescribeStandby returns the stored part of the status of a standby. It returns nil if s is nil.
func DescribeStandby(v *store.View, s *localvolume.Standby) *volumestatus.Standby {
	if s == nil {
		return nil
	}
	return &volumestatus.Standby{
		Node: new(DescribeNode(v, s.Node)), Volumes: s.Volumes(), Time: s.Time,
		Sent: s.LastRound.Sent, Frozen: s.LastRound.Frozen, Unconfirmed: !s.Time.IsZero() && s.Time.Equal(s.Inherited),
		Took: s.LastRound.Took, NoSnapshot: s.LastRound.NoSnapshot, Repaired: s.LastRound.Repaired,
	}
}

// CheckFailover returns the standby of a volume, or the reason why it cannot become the current data now.
//
// The result has only the volumes that the failover takes. A volume stays out if it has a newer standby, if it has moved
// to another home, or if the constraints of its followers now exclude the standby's node.
func CheckFailover(v *store.View, volume string) (*localvolume.Standby, error) {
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

// FailOver makes the node of a standby the home of its volumes. found has its answers after the installation.
func FailOver(tx *store.Tx, s *localvolume.Standby, found map[string]localvolume.Facts, now time.Time) error {
	for _, name := range s.Volumes() {
		r := cmp.Or(Get(tx.View, name), &localvolume.Record{Name: name})
		if err := cmp.Or(moveReservations(tx, r, s.Node, false), Use(tx, name, s.Node.ID, found[name], now)); err != nil {
			return err
		}
		if err := keepMovedCopies(tx, r, s.Time); err != nil {
			return err
		}
	}
	for _, stored := range Standbys(tx.View) {
		if stored.ID == s.ID {
			return PutStandby(tx, stored.Without(s.Tokens))
		}
	}
	return nil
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
