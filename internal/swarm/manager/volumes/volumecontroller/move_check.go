package volumecontroller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/docker/go-units"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// check returns the size of the volumes, or the reason why they cannot move.
func (m *mover) check(ctx context.Context) (size int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var limit int64
	var userMapping string
	if m.move.Automatic {
		limit = max(m.cfg.Settings.MoveLimit, 1)
	}
	paths := map[string]string{}
	for _, r := range m.records {
		usage, err := m.checkSource(ctx, r, limit)
		if err != nil {
			return 0, err
		}
		paths[r.Name] = usage.Path
		if outer := localvolume.Outermost(volumes.NamesOf(m.records), r.Name); outer != r.Name {
			if usage.Path != paths[outer] && !localvolume.IsInside(usage.Path, paths[outer]) {
				return 0, localvolume.ElsewhereError(r.Name)
			}
			continue
		}
		size, userMapping, m.sourceFree = size+usage.Bytes, usage.UserMapping, usage.Free
		if limit > 0 && size > limit {
			return 0, volumes.OverLimit(m.records, limit)
		}
	}
	for _, r := range m.outermost() {
		if err := m.checkTarget(ctx, r.Name, size, userMapping); err != nil {
			return 0, &localvolume.TargetError{Err: err}
		}
	}
	return size, m.checkTargetData(ctx)
}

// checkSource measures a volume, or returns the reason why it cannot leave its node.
func (m *mover) checkSource(ctx context.Context, r *localvolume.Record, limit int64) (localvolume.Usage, error) {
	if err := m.checkContainers(m.from, r.Name); err != nil {
		return localvolume.Usage{}, err
	}
	usage, err := m.cfg.Engines.Usage(ctx, m.from.ID, r.Name, limit)
	if err == nil && usage.Immovable != "" {
		err = errors.New(usage.Immovable)
	}
	return usage, cmp.Or(m.checkToken(ctx, r), err)
}

// checkToken returns an error unless the source has the recorded data.
func (m *mover) checkToken(ctx context.Context, r *localvolume.Record) error {
	found, err := m.cfg.Engines.Inspect(ctx, m.from.ID, r.Name)
	if err == nil && !r.Matches(found) {
		if found.Exists && isRefilled(ctx, m.cfg.Engines, r, volumes.Users(m.cfg.Store.View())[r.Name]) {
			return nil
		}
		return fmt.Errorf("volume %s has vanished from %s", r.Name, m.from)
	}
	return err
}

// checkArrival returns an error if the target has got an empty volume although the source has data. The source's disk
// may have been unmounted between two checks of its token.
func (m *mover) checkArrival(ctx context.Context, r *localvolume.Record) error {
	empty, err := m.cfg.Engines.IsEmpty(ctx, m.move.To.ID, r.Name)
	if err != nil || !empty {
		return err
	}
	empty, err = m.cfg.Engines.IsEmpty(ctx, m.from.ID, r.Name)
	if err == nil && !empty {
		return fmt.Errorf("volume %s on %s has changed during the copy", r.Name, m.from)
	}
	return err
}

// checkTarget returns an error if the target cannot take a volume. size is that of all volumes of the move.
func (m *mover) checkTarget(ctx context.Context, name string, size int64, userMapping string) error {
	if err := m.checkContainers(m.move.To, name); err != nil {
		return err
	}
	usage, err := m.cfg.Engines.Usage(ctx, m.move.To.ID, name, 1)
	switch {
	case err != nil:
		return err
	case usage.Immovable != "":
		return errors.New(usage.Immovable)
	case usage.CannotReceive != "":
		return errors.New(usage.CannotReceive)
	case usage.UserMapping != userMapping && usage.UserMapping != "" && userMapping != "":
		return fmt.Errorf("the engines map users differently: userns-remap is %s on %s and %s on %s",
			userMapping, m.from, usage.UserMapping, m.move.To)
	case usage.Free < size:
		return fmt.Errorf("node %s has %s free, and the move needs %s", m.move.To,
			units.BytesSize(float64(usage.Free)), units.BytesSize(float64(size)))
	}
	return nil
}

// checkContainers returns an error if a container that is not a task uses a volume. skep could stop
// it, but could not start it again on the target. For a path, the node reports such containers in Usage.Immovable,
// which leaves the tasks that the move would not stop.
func (m *mover) checkContainers(n localvolume.Node, name string) error {
	view := m.cfg.Store.View()
	stopping := m.occupants(view)
	isPart := func(mount localvolume.Mount) bool { return localvolume.IsInside(mount.Name, name) }
	for t := range view.Tasks.ByNode(n.ID) {
		stays := tasks.Active(t) && !slices.Contains(stopping, t)
		if stays && slices.ContainsFunc(localvolume.MountsOf(view.Services.Get(t.GetServiceId()), t), isPart) {
			return fmt.Errorf("task %s on %s mounts a part of %s, and would not follow it; stop it first", swarmv1.TaskName(t), n, name)
		}
	}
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
	for _, r := range m.outermost() {
		for other := range volumes.All(m.cfg.Store.View()) {
			if other.Node.ID == m.move.To.ID && localvolume.IsInside(other.Name, r.Name) {
				return onTarget("node %s has the current data of %s; move that to %s first", m.move.To, other.Name, m.from)
			}
		}
		// A task of a global service may have started on the target since the move began.
		there := volumes.Get(m.cfg.Store.View(), r.Name).CopyOn(m.move.To.ID)
		if m.move.Replace {
			continue
		}
		expendable, err := m.isExpendable(ctx, r.Name, there)
		if err != nil {
			return &localvolume.TargetError{Err: err}
		}
		if !expendable && localvolume.IsDirectory(r.Name) {
			return onTarget("node %s has other files at %s; move them away, or use skep volume move --replace, "+
				"which renames them to %[2]s.older-TIME, but DELETES what that node has in the volumes that move along", m.move.To, r.Name)
		}
		if !expendable {
			return onTarget("node %s has other data in a volume %s; remove that with docker volume rm %[1]s/%[2]s, "+
				"or use skep volume move --replace, which deletes what that node has in all volumes of the move", m.move.To, r.Name)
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
