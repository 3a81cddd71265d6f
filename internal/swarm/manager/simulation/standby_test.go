package simulation

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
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
	removedLeft         = "removals of copies that a move has left"
)

func (e *volumeEngines) RenewStandby(
	ctx context.Context, s *localvolume.Standby, home string, stopped ...string,
) (localvolume.RoundCost, error) {
	id := s.ID
	tokens := maps.Clone(s.Tokens)
	round := &standbyCopy{time: s.Time, data: map[string]*write{}}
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
	return callStandbyDisk(ctx, e, s.Node.ID, time.Second, func(d *disk) (cost localvolume.RoundCost, _ error) {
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

func (e *volumeEngines) ConfirmStandby(ctx context.Context, s *localvolume.Standby, home string) bool {
	id := s.ID
	tokens := maps.Clone(s.Tokens)
	round := &standbyCopy{time: s.Time, data: map[string]*write{}}
	isReadable, err := call(ctx, e, home, 0, func(d *disk) (bool, error) {
		for name, token := range tokens {
			if d.failsRounds || d.volumes[name].token != token {
				return false, nil
			}
			round.data[name] = d.volumes[name].data
		}
		return true, nil
	})
	if err != nil || !isReadable {
		return false
	}
	isSame, err := callStandbyDisk(ctx, e, s.Node.ID, 0, func(d *disk) (bool, error) {
		last := d.standbys[id]
		if last == nil || last.isDamaged || d.full || !maps.Equal(last.data, round.data) {
			return false, nil
		}
		if last.time.Before(round.time) {
			d.standbys[id] = round
		}
		e.counts[confirmed]++
		return true, nil
	})
	return err == nil && isSame
}

func (e *volumeEngines) StandbyTime(ctx context.Context, s *localvolume.Standby) (time.Time, error) {
	id := s.ID
	return callStandbyDisk(ctx, e, s.Node.ID, 0, func(d *disk) (time.Time, error) { return cmp.Or(d.standbys[id], new(standbyCopy)).time, nil })
}

func (e *volumeEngines) InstallStandby(
	ctx context.Context, s *localvolume.Standby, how localvolume.Installation,
) (localvolume.Installed, error) {
	id := s.ID
	node := s.Node.ID
	names := s.Volumes()
	installs := s.Installs
	return callStandbyDisk(ctx, e, node, 0, func(d *disk) (none localvolume.Installed, _ error) {
		if how.AsOlder {
			return none, nil
		}
		if installs < d.installs[id] {
			e.rules.transcript.logf("%s refuses the delayed installation of %s", node, e.manager)
			return none, fmt.Errorf("a later leader has asked %s for this standby", node)
		}
		d.installs[id] = installs
		round := d.standbys[id]
		for _, name := range names {
			if !round.has(name) || round.isDamaged || d.inUse(name) {
				return none, fmt.Errorf("%s has no sound copy of %s, or uses that volume", node, name)
			}
		}
		installed := localvolume.Installed{Time: round.time, Older: map[string]string{}}
		for _, name := range names {
			next := volumeCopy{data: round.data[name], round: round}
			if older := e.replace(node, name, next, how.Replaces[name]); older != "" {
				installed.Older[name] = older
			}
		}
		e.announce(node)
		return installed, nil
	})
}

// replace installs a volume from a round or an archive. Former data gets another name unless it is expendable, and replace
// returns that name. s.mu is held.
func (s *storage) replace(node, name string, next volumeCopy, former localvolume.Former) (older string) {
	d := s.disks[node]
	old := d.volumes[name]
	olderName := localvolume.OlderName
	next.token = old.token
	next.changed = time.Now()
	if localvolume.IsDirectory(name) {
		next.token = ""
		olderName = localvolume.OlderPath
	}
	s.rules.transcript.logf("%s on %s gets %v, in place of %v", name, node, next.data, old.data)
	if old.data == nil || old.changed.UnixNano() == former.Expendable {
		s.checkInstall(node, name, next.data)
	} else {
		at := cmp.Or(former.Since, old.changed)
		for d.has(olderName(name, at)) {
			at = at.Add(time.Second)
		}
		older = olderName(name, at)
		d.volumes[older] = volumeCopy{data: old.data, changed: old.changed}
		s.counts["copies that were set aside"]++
	}
	d.volumes[name] = next
	return older
}

// CheckInstall finds no obstacle, because each simulated node has one disk.
func (e *volumeEngines) CheckInstall(context.Context, *localvolume.Standby) error { return nil }

func (e *volumeEngines) ProbeStandby(ctx context.Context, s *localvolume.Standby) error {
	_, err := callStandbyDisk(ctx, e, s.Node.ID, 0, func(*disk) (any, error) { return nil, nil })
	return err
}

func (e *volumeEngines) RemoveStandby(ctx context.Context, s *localvolume.Standby) error {
	_, err := callStandbyDisk(ctx, e, s.Node.ID, 0, func(d *disk) (any, error) {
		view := e.rules.truth()
		for name := range s.Tokens {
			last := records.StandbyOf(view, name)
			if last != nil && last.ID == s.ID && !e.isHome(s.Node.ID, name) {
				e.rules.violation("lost copy: the newest standby of %s is removed", name)
			}
		}
		delete(d.standbys, s.ID)
		return nil, nil
	})
	return err
}

func (e *volumeEngines) RemoveLeftCopy(ctx context.Context, node, volume string, lastChange int64) (isGone bool, _ error) {
	return call(ctx, e, node, 0, func(d *disk) (bool, error) {
		if !d.has(volume) {
			return true, nil
		}
		if d.inUse(volume) || d.volumes[volume].changed.UnixNano() != lastChange {
			return false, nil
		}
		e.rules.transcript.logf("%s removes %s on %s", e.manager, volume, node)
		if e.isHome(node, volume) {
			e.rules.violation("destroyed data: the current copy of %s is removed", volume)
		}
		e.checkInstall(node, volume, e.home(volume).data)
		delete(d.volumes, volume)
		e.counts[removedLeft]++
		e.announce(node)
		return true, nil
	})
}

func (c *standbyCopy) has(volume string) (found bool) {
	if c != nil {
		_, found = c.data[volume]
	}
	return found
}

// checkFailovers accepts the new homes of a transaction that have an installed standby. They must be of one round, have
// each write from before its time, and keep the former home as an older copy if that has more. s.mu is held.
func (s *storage) checkFailovers(changes []recordChange) {
	var round *standbyCopy
	for _, c := range changes {
		was := c.was
		r := c.now
		if was == nil || !was.Move.IsFailover() || r.Node.ID == "" || r.Node.ID == was.Node.ID {
			continue
		}
		installed := s.copyOn(r.Node.ID, r.Name)
		due := s.home(r.Name).data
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
		case former != nil && former.Origin == localvolume.Moved && installed.data.includes(s.copyOn(was.Node.ID, r.Name).data):
			s.counts["failovers of volumes without a loss"]++
		case former == nil || former.Origin != localvolume.Abandoned:
			s.rules.violation("bad failover: the later writes to %s on %s are not kept", r.Name, was.Node)
		}
		round = installed.round
		s.settle(r.Name, r.Node.ID)
		if s.site != nil {
			s.site.onFailover(was, round)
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

// addChange adds a change to those of a transaction. Several updates of one record count as one change.
func addChange(changes []recordChange, next recordChange) []recordChange {
	i := slices.IndexFunc(changes, func(c recordChange) bool { return c.now.Name == next.now.Name })
	if i < 0 || next.action != store.Update {
		return append(changes, next)
	}
	changes[i].now = next.now
	return changes
}
