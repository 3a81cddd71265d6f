package simulation

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// standbyCopy is the result of one round.
type standbyCopy struct {
	time      time.Time
	data      map[string]*write // by volume
	isDamaged bool
}

const (
	failedOver          = "failovers of volumes"
	failedOverAnonymous = "failovers of anonymous volumes"
)

func (e *volumeEngines) RenewStandby(ctx context.Context, s *localvolume.Standby, home string) (localvolume.RoundCost, error) {
	id, tokens, round := s.ID, maps.Clone(s.Tokens), &standbyCopy{time: s.Time, data: map[string]*write{}}
	stopped := s.Stopped
	_, err := call(ctx, e, home, 0, func(d *disk) (any, error) {
		if d.failsRounds || slices.ContainsFunc(stopped, d.inUse) {
			return nil, fmt.Errorf("%s cannot read the data, or still uses it", home)
		}
		for name, token := range tokens {
			if d.volumes[name].token != token {
				return nil, fmt.Errorf("volume %s has vanished from %s", name, home)
			}
			round.data[name] = d.volumes[name].data
		}
		return nil, nil
	})
	if err != nil {
		return localvolume.RoundCost{}, err
	}
	return call(ctx, e, s.Node.ID, time.Second, func(d *disk) (cost localvolume.RoundCost, _ error) {
		if d.full {
			return cost, &localvolume.TargetError{Err: fmt.Errorf("the disk of %s is full", d.hostname)}
		}
		// On a real node, each request for a standby ends the one before.
		if last := d.standbys[id]; last == nil || last.time.Before(round.time) {
			d.standbys[id] = round
		}
		return cost, nil
	})
}

func (e *volumeEngines) InstallStandby(ctx context.Context, s *localvolume.Standby, asOlder bool) (time.Time, error) {
	id, node, names, replaces, installs := s.ID, s.Node.ID, s.Volumes(), s.Replaces, s.Installs
	return call(ctx, e, node, 0, func(d *disk) (time.Time, error) {
		if asOlder {
			return time.Time{}, nil
		}
		if installs < d.installs[id] {
			e.rules.transcript.logf("%s refuses the delayed installation of %s", node, e.manager)
			return time.Time{}, fmt.Errorf("a later leader has asked %s for this standby", node)
		}
		d.installs[id] = installs
		round := d.standbys[id]
		for _, name := range names {
			if !round.has(name) || round.isDamaged || d.inUse(name) {
				return time.Time{}, fmt.Errorf("%s has no sound copy of %s, or uses that volume", node, name)
			}
		}
		for _, name := range names {
			e.replace(node, name, round, replaces[name])
		}
		e.announce(node)
		return round.time, nil
	})
}

// replace installs a volume from a round. Former data gets another name unless it is expendable. s.mu is held.
func (s *storage) replace(node, name string, round *standbyCopy, former localvolume.Former) {
	d := s.disks[node]
	old, olderName := d.volumes[name], localvolume.OlderName
	next := volumeCopy{data: round.data[name], token: old.token, changed: time.Now(), round: round}
	if localvolume.IsDirectory(name) {
		next.token, olderName = "", localvolume.OlderPath
	}
	s.rules.transcript.logf("%s on %s gets %v from its standby, in place of %v", name, node, next.data, old.data)
	if old.data == nil || old.changed.UnixNano() == former.Expendable {
		s.checkInstall(node, name, next.data)
	} else {
		at := cmp.Or(former.Since, old.changed)
		for d.has(olderName(name, at)) {
			at = at.Add(time.Second)
		}
		d.volumes[olderName(name, at)] = volumeCopy{data: old.data, changed: old.changed}
		s.counts["copies that were set aside"]++
	}
	d.volumes[name] = next
}

func (e *volumeEngines) RemoveStandby(ctx context.Context, s *localvolume.Standby) error {
	_, err := call(ctx, e, s.Node.ID, 0, func(d *disk) (any, error) {
		view := e.rules.truth()
		for name := range s.Tokens {
			last := volumes.StandbyOf(view, name)
			if last != nil && last.ID == s.ID && !e.isHome(s.Node.ID, name) {
				e.rules.violation("lost copy: the newest standby of %s is removed", name)
			}
		}
		delete(d.standbys, s.ID)
		return nil, nil
	})
	return err
}

func (c *standbyCopy) has(volume string) (found bool) {
	if c != nil {
		_, found = c.data[volume]
	}
	return found
}

// checkFailovers accepts the new homes of a transaction that have an installed standby. They must be of one round, have
// each write from before its time, and keep the former home as an older copy. s.mu is held.
func (s *storage) checkFailovers(changes []recordChange) {
	var round *standbyCopy
	for _, c := range changes {
		was, r := c.was, c.now
		if was == nil || was.Move != nil || r.Node.ID == "" || r.Node.ID == was.Node.ID {
			continue
		}
		installed, due := s.copyOn(r.Node.ID, r.Name), s.home(r.Name).data
		if installed.round == nil {
			continue
		}
		for due != nil && !due.at.Before(installed.round.time) {
			due = due.previous
		}
		switch former := r.CopyOn(was.Node.ID); {
		case round != nil && round != installed.round:
			s.rules.violation("bad failover: %s is of another moment than the rest", r.Name)
		case !installed.data.includes(due):
			s.rules.violation("bad failover: %s lacks %v, which is older than its standby", r.Name, due)
		case former == nil || former.Origin != localvolume.Abandoned:
			s.rules.violation("bad failover: the later writes to %s on %s are not kept", r.Name, was.Node)
		}
		round = installed.round
		s.settle(r.Name, r.Node.ID)
		if s.site != nil {
			s.site.onFailover(r.Name, was.Node.ID, round)
		}
		s.counts[failedOver]++
		if r.Target != "" {
			s.counts[failedOverAnonymous]++
		}
	}
}

// recordChange has the arguments of onRecordChange.
type recordChange struct {
	action   store.Action
	was, now *localvolume.Record
}
