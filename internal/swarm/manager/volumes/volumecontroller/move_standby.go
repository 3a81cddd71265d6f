package volumecontroller

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// roundAttempts is how often a move tries a round. A round fails if a container starts or stops at the wrong moment, and
// if it finds damage, which the next one repairs.
const roundAttempts = 3

// carryOutWithStandby is carryOut for a target that has a standby of the data. The standby controller makes no rounds
// during a move.
func (m *mover) carryOutWithStandby(ctx context.Context) error {
	s := volumes.StandbyOf(m.cfg.Store.View(), m.records[0].Name)
	if s == nil || s.ID != m.move.Standby {
		return errors.New("its standby has changed")
	}
	if err := m.prepareStandby(ctx, s); err != nil {
		return err
	}
	if err := m.update(ctx, func(r *localvolume.Record) { r.Move.Phase = localvolume.Stopping }); err != nil {
		return err
	}
	if _, err := m.awaitStop(ctx); err != nil {
		return err
	}
	names := volumes.NamesOf(m.records)
	s.Stopped, m.arrivals = names, map[string]volumes.Arrival{}
	for _, r := range m.records { // before the round, so that no later write can count as copied
		usage, err := m.checkSource(ctx, r, 0)
		if err != nil {
			return err
		}
		m.arrivals[r.Name] = volumes.Arrival{LastChange: usage.LastChange}
	}
	if err := m.renewStandby(ctx, s); err != nil {
		return err
	}
	lastRound := s.Time
	maps.DeleteFunc(s.Tokens, func(name, _ string) bool { return !slices.Contains(names, name) })
	found, err := volumes.InstallStandby(ctx, m.cfg.Store, m.cfg.Engines, s, func(tx *store.Tx) error {
		return m.change(tx, func(r *localvolume.Record) { r.Move.Phase = localvolume.Installing })
	})
	if err == nil && !s.Time.Equal(lastRound) {
		err = errors.New("the standby lacks the last sync")
	}
	if err != nil {
		return &localvolume.TargetError{Err: err}
	}
	for name, a := range m.arrivals {
		m.arrivals[name] = volumes.Arrival{Token: found[name].Token, LastChange: a.LastChange}
	}
	return m.finish(ctx)
}

// prepareStandby checks both nodes and renews the standby, while the tasks still run.
func (m *mover) prepareStandby(ctx context.Context, s *localvolume.Standby) error {
	if m.move.Phase != localvolume.Checking {
		return nil
	}
	for _, r := range m.records {
		_, err := m.checkSource(ctx, r, 1)
		if err := cmp.Or(err, m.checkContainers(m.move.To, r.Name)); err != nil {
			return err
		}
	}
	if err := volumes.CheckStandbyPaths(ctx, m.cfg.Store.View(), m.cfg.Engines, s); err != nil {
		return &localvolume.TargetError{Err: err}
	}
	if _, err := m.provideImages(ctx); err != nil {
		return err
	}
	// This round only shortens the last one. That one may succeed where a freeze would take too long.
	if err := m.renewStandby(ctx, s); isDueToTarget(err) {
		return err
	}
	return ctx.Err()
}

// renewStandby makes a round, and stores its time.
func (m *mover) renewStandby(ctx context.Context, s *localvolume.Standby) error {
	for attempt := 1; ; attempt++ {
		s.Time = time.Now()
		_, err := m.cfg.Engines.RenewStandby(ctx, s, m.from.ID)
		if err == nil {
			break
		}
		if attempt == roundAttempts || backoff.Sleep(ctx, recheckInterval) != nil {
			return err
		}
	}
	return m.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		return volumes.ChangeStandby(tx, s.ID, func(stored *localvolume.Standby) { stored.Time, stored.Error = s.Time, "" })
	})
}
