package volumecontroller

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/docker/go-units"

	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// check returns the size of the volumes, or the reason why they cannot move.
func (m *mover) check(ctx context.Context) (size int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var limit int64
	if m.move.Automatic {
		limit = max(m.cfg.Settings.MoveLimit, 1)
	}
	for _, r := range m.records {
		used, err := m.checkSource(ctx, r.Name, limit)
		if err != nil {
			return 0, err
		}
		size += used
		if limit > 0 && size > limit {
			return 0, fmt.Errorf("it has more than %s (--volume-move-limit)", units.BytesSize(float64(limit)))
		}
	}
	for _, r := range m.records {
		if err := m.checkTarget(ctx, r.Name, size); err != nil {
			return 0, &localvolume.TargetError{Err: err}
		}
	}
	return size, m.checkTargetData(ctx)
}

// checkSource returns the size of a volume, or the reason why it cannot leave its node.
func (m *mover) checkSource(ctx context.Context, name string, limit int64) (int64, error) {
	if err := m.checkContainers(m.from, name); err != nil {
		return 0, err
	}
	usage, err := m.cfg.Engines.Usage(ctx, m.from.ID, name, limit)
	switch {
	case err != nil:
		return 0, err
	case !usage.Exists:
		return 0, fmt.Errorf("node %s has no volume %s", m.from, name)
	case usage.Immovable != "":
		return 0, errors.New(usage.Immovable)
	}
	return max(usage.Bytes, 0), nil
}

// checkTarget returns an error if the target cannot take a volume. size is that of all volumes of the move.
func (m *mover) checkTarget(ctx context.Context, name string, size int64) error {
	if err := m.checkContainers(m.move.To, name); err != nil {
		return err
	}
	usage, err := m.cfg.Engines.Usage(ctx, m.move.To.ID, name, 1)
	switch {
	case err != nil:
		return err
	case usage.Immovable != "":
		return errors.New(usage.Immovable)
	case usage.Free < size:
		return fmt.Errorf("node %s has %s free, and the move needs %s", m.move.To,
			units.BytesSize(float64(usage.Free)), units.BytesSize(float64(size)))
	}
	return nil
}

// checkContainers returns an error if a container that is not a task uses a volume. skep could stop
// it, but could not start it again on the target.
func (m *mover) checkContainers(n localvolume.Node, name string) error {
	known := m.cfg.Engines.Inventories()[n.ID].Volumes[name]
	containers := slices.Concat(known.Writers, known.Readers)
	if len(containers) == 0 {
		return nil
	}
	return fmt.Errorf("container %.100s on %s uses volume %s; stop it first", containers[0], n, name)
}

// checkTargetData returns an error if the move would replace data that exists only on the target.
func (m *mover) checkTargetData(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for _, r := range m.records {
		// A task of a global service may have started on the target since the move began.
		there := volumes.Get(m.cfg.Store.View(), r.Name).CopyOn(m.move.To.ID)
		if m.move.Replace {
			continue
		}
		expendable, err := m.isExpendable(ctx, r.Name, there)
		if err != nil {
			return &localvolume.TargetError{Err: err}
		}
		if !expendable {
			return onTarget("node %s has other data in a volume %s; remove that with docker volume rm %[1]s/%[2]s, "+
				"or use skep volume move --replace", m.move.To, r.Name)
		}
	}
	return nil
}

// isExpendable reports whether the target's volume is empty, or is an unchanged older copy. there is its entry
// in the record, or nil.
func (m *mover) isExpendable(ctx context.Context, name string, there *localvolume.Copy) (bool, error) {
	if there != nil && there.Origin == localvolume.Moved {
		if there.LastChange == 0 {
			return true, nil
		}
		usage, err := m.cfg.Engines.Usage(ctx, m.move.To.ID, name, 0)
		if err != nil || usage.LastChange == there.LastChange {
			return err == nil, err
		}
	}
	return m.cfg.Engines.IsEmpty(ctx, m.move.To.ID, name)
}
