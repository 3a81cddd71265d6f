package volumecontroller

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// provideImages gets the images of the followers to the target, and reports whether any task uses the data.
func (m *mover) provideImages(ctx context.Context) (isInUse bool, _ error) {
	view := m.cfg.Store.View()
	running := slices.DeleteFunc(m.occupants(view), func(t *swarmv1.Task) bool { return !tasks.Wanted(t) })
	group := volumes.GroupOf(view, volumes.Users(view), m.records[0])
	for _, s := range group.To(view.Nodes.Get(m.move.To.ID), m.move.Automatic).Followers {
		// A service that does not run may have no image anywhere, which must not hold the others back.
		runs := slices.ContainsFunc(running, func(t *swarmv1.Task) bool { return t.GetServiceId() == s.GetId() })
		if err := m.cfg.Engines.ProvideImage(ctx, m.move.To.ID, s); err != nil && runs {
			return true, err
		}
	}
	return len(running) > 0, nil
}

// prepareTarget gets the images and nearly all data to the target while the tasks still run.
func (m *mover) prepareTarget(ctx context.Context) error {
	if m.move.Phase != localvolume.Checking {
		return nil
	}
	isInUse, err := m.provideImages(ctx)
	view := m.cfg.Store.View()
	canCopyLive := volumes.CopiesLive(view.Nodes.Get(m.from.ID)) && volumes.CopiesLive(view.Nodes.Get(m.move.To.ID))
	if err != nil || !isInUse || !canCopyLive {
		return err
	}
	m.attempt = randomid.New()
	defer m.reportProgress(ctx)()
	err = localvolume.RepeatLivePass(func() (int64, error) {
		before := m.copied.Load()
		for _, r := range m.outermost() {
			if err := m.copyPass(ctx, r.Name, true); err != nil {
				return 0, err
			}
		}
		m.continues = true
		return m.copied.Load() - before, nil
	})
	// The source stores checksums between the passes. If it may lack the room for them, all data is copied after the stop.
	const checksumShare = 20
	if err != nil && !isDueToTarget(err) && m.sourceFree <= m.move.Size/checksumShare {
		m.continues = false
		return ctx.Err()
	}
	return err
}

// reportProgress stores the progress until stop is called.
func (m *mover) reportProgress(ctx context.Context) (stop func()) {
	var reporting sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	reporting.Go(func() {
		for backoff.Sleep(ctx, progressInterval) == nil {
			// Progress is only for display. The step after the copy finds out if writes fail.
			_ = m.update(ctx, func(r *localvolume.Record) { r.Move.Size, r.Move.Copied = m.move.Size, m.copied.Load() })
		}
	})
	return func() {
		cancel()
		reporting.Wait()
	}
}

func (m *mover) copyPass(ctx context.Context, name string, isLive bool) error {
	pass, before := localvolume.Pass{Attempt: m.attempt, Live: isLive, Continues: m.continues}, m.copied.Load()
	there := volumes.Get(m.cfg.Store.View(), name).CopyOn(m.move.To.ID)
	if there != nil && there.Origin == localvolume.Moved && !m.move.Replace {
		pass.Expendable = there.LastChange
	}
	return m.cfg.Engines.Copy(ctx, name, m.from.ID, m.move.To.ID, pass, func(n int64) { m.copied.Store(before + n) })
}

// copyAll completes the copy in the target's staging area, after the tasks have stopped.
func (m *mover) copyAll(ctx context.Context, stopDeadline time.Time) error {
	if err := m.update(ctx, func(r *localvolume.Record) { r.Move.Phase = localvolume.Copying }); err != nil {
		return err
	}
	m.attempt, m.arrivals = cmp.Or(m.attempt, randomid.New()), map[string]volumes.Arrival{}
	defer m.reportProgress(ctx)()
	for _, r := range m.records {
		if err := m.checkToken(ctx, r); err != nil {
			return err
		}
		if slices.Contains(m.outermost(), r) {
			if err := m.copyVolume(ctx, r.Name, stopDeadline); err != nil {
				return err
			}
		}
		// The source may have been replaced meanwhile. A move back compares it with this measurement.
		usage, err := m.checkSource(ctx, r, 0)
		if err != nil {
			return err
		}
		m.arrivals[r.Name] = volumes.Arrival{LastChange: usage.LastChange}
	}
	return nil
}

// copyVolume copies one volume. It waits until stopDeadline for the container of an evicted task, which has
// ended for the managers before it has stopped.
func (m *mover) copyVolume(ctx context.Context, name string, stopDeadline time.Time) error {
	for {
		err := m.copyPass(ctx, name, false)
		inUse := errdefs.IsConflict(err) && !isDueToTarget(err)
		if !inUse || time.Now().After(stopDeadline) || m.checkContainers(m.from, name) != nil {
			return err
		}
		if err := backoff.Sleep(ctx, recheckInterval); err != nil {
			return err
		}
	}
}
