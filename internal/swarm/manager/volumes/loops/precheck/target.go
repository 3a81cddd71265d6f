package precheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/docker/go-units"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// definition returns the driver options that the services will give to a volume on a node, or nil.
func (c Checker) definition(op *records.Operation, n localvolume.Node, name string) *localvolume.Definition {
	view := c.Store.View()
	services := records.Services(records.Users(view)[name])
	if staged, ok := op.Source.(records.FromStaging); ok && op.Kind == localvolume.RestoreMove {
		services = staged.NewServices()
	}
	return records.DefinitionOn(services, view.Nodes.Get(n.ID), name)
}

// checkTarget returns the usage of a volume on its target, or the reason why that node cannot take it.
func (c Checker) checkTarget(
	ctx context.Context, op *records.Operation, r *localvolume.Record, report Report, defines bool,
) (localvolume.Usage, error) {
	target := r.Move.To
	if err := c.CheckContainers(op, target, r.Name); err != nil {
		return localvolume.Usage{}, err
	}
	place, err := c.placeOf(ctx, target, r.Name, c.definition(op, target, r.Name), defines)
	if err != nil {
		return localvolume.Usage{}, err
	}
	if standby, ok := op.Source.(records.FromStandby); ok {
		s := records.StandbyOf(c.Store.View(), r.Name)
		if s == nil || s.ID != standby.StandbyID {
			return localvolume.Usage{}, errors.New("its standby has changed")
		}
		return checkStandbyPlace(ctx, c.Store.View(), c.Engines, s, r.Name)
	}
	_, isCopied := op.Source.(records.FromHome)
	usage, err := c.Engines.Usage(ctx, target.ID, place, 1)
	switch {
	case err != nil:
		return usage, err
	case usage.Immovable != "":
		return usage, records.Conflict("%s", usage.Immovable)
	case usage.CannotReceive != "" && (isCopied || usage.Path != "" || usage.Files > 0):
		// An import fills an empty volume by a rename, which any file system can do.
		return usage, records.Conflict("%s", usage.CannotReceive)
	case !isCopied: // the staging finds out whether there is room
	case usage.UserMapping != report.userMapping && usage.UserMapping != "" && report.userMapping != "":
		return usage, fmt.Errorf("the engines map users differently: userns-remap is %s on %s and %s on %s",
			report.userMapping, r.Node, usage.UserMapping, target)
	case usage.Free < report.Size:
		return usage, fmt.Errorf("node %s has %s free, and the move needs %s", target,
			units.BytesSize(float64(usage.Free)), units.BytesSize(float64(report.Size)))
	}
	return usage, nil
}

// placeOf returns the name under which a node describes the place for a volume. With defines, it gives the node a volume
// with the options d, which may be nil. Otherwise a bound volume that the node lacks is described by its directory.
func (c Checker) placeOf(ctx context.Context, n localvolume.Node, name string, d *localvolume.Definition, defines bool) (string, error) {
	if d == nil {
		return name, nil
	}
	if !defines {
		found, err := c.Engines.Inspect(ctx, n.ID, name)
		if err != nil {
			return "", err
		}
		if !found.Exists {
			return cmp.Or(d.Directory(), name), nil
		}
	}
	return name, c.Engines.Define(ctx, n.ID, *d)
}

// CheckStandby returns the reason why a failover could not put the data of a standby in its places now, or nil. It creates
// the volumes with driver options on the standby's node.
func CheckStandby(ctx context.Context, v *store.View, engines localvolume.Engines, s *localvolume.Standby) error {
	users := records.Users(v)
	known := engines.Inventories()[s.Node.ID].Volumes
	for _, name := range s.Volumes() {
		if containers := slices.Concat(known[name].Writers, known[name].Readers); len(containers) > 0 {
			return records.Conflict("no failover is possible: container %.100s on %s uses volume %s; stop it", containers[0], s.Node, name)
		}
		d := records.DefinitionOn(records.Services(users[name]), v.Nodes.Get(s.Node.ID), name)
		if d != nil {
			if err := engines.Define(ctx, s.Node.ID, *d); err != nil {
				return records.Conflict("no failover is possible: %v", err)
			}
		}
		// This runs after each round, so the usual volumes, which a node always has a place for, cost no request.
		isPlain := d == nil && !localvolume.IsDirectory(name)
		if isPlain || localvolume.Outermost(s.Volumes(), name) != name {
			continue
		}
		if _, err := checkStandbyPlace(ctx, v, engines, s, name); err != nil {
			return err
		}
	}
	if err := engines.CheckInstall(ctx, s); err != nil {
		return records.Conflict("no failover is possible: %v", err)
	}
	return nil
}

// checkStandbyRoom returns an error if the data of a standby would not fit into its places.
func (c Checker) checkStandbyRoom(ctx context.Context, op *records.Operation, from records.FromStandby) error {
	s := &localvolume.Standby{ID: from.StandbyID, Node: from.To, Tokens: map[string]string{}}
	for _, r := range op.Records {
		s.Tokens[r.Name] = r.Token
	}
	return c.Engines.CheckInstall(ctx, s)
}

// checkStandbyPlace is CheckStandby for one outermost volume. It also returns its usage on the standby's node.
func checkStandbyPlace(
	ctx context.Context, v *store.View, engines localvolume.Engines, s *localvolume.Standby, name string,
) (localvolume.Usage, error) {
	usage, err := engines.Usage(ctx, s.Node.ID, name, 1)
	if err != nil {
		return usage, err
	}
	if obstacle := cmp.Or(usage.Immovable, usage.CannotReceive); obstacle != "" {
		return usage, records.Conflict("no failover is possible: %s", obstacle)
	}
	isOwn := s.Installing || records.Get(v, name).KnowsDataOn(s.Node.ID)
	if isOwn || usage.Path == "" && !localvolume.IsDirectory(name) {
		return usage, nil
	}
	isEmpty, err := engines.IsEmpty(ctx, s.Node.ID, name)
	if err != nil {
		return usage, err
	}
	if !isEmpty {
		return usage, records.Conflict("no failover is possible: node %s has other files at %s; move them away", s.Node, cmp.Or(usage.Path, name))
	}
	return usage, nil
}

// CheckTargetData returns an error if an operation would replace the current data of another volume. For a move that
// copies, it also returns one if that would delete data that exists only on the target.
func (c Checker) CheckTargetData(ctx context.Context, op *records.Operation, report Report) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, isCopied := op.Source.(records.FromHome)
	for _, r := range op.Outermost() {
		if err := c.checkInnerData(r); err != nil {
			return &localvolume.TargetError{Err: err}
		}
		if !isCopied || r.Move.Replace {
			continue
		}
		if err := c.checkExpendable(ctx, r, report.Targets[r.Name].Path); err != nil {
			return &localvolume.TargetError{Err: err}
		}
	}
	return nil
}

// checkInnerData returns an error if a move would bring a directory to a node that has other current data inside of it. An
// import or a restore may replace a directory without naming the paths in it, which then need skep volume use.
func (c Checker) checkInnerData(r *localvolume.Record) error {
	if r.Move.Kind != localvolume.PlainMove {
		return nil
	}
	for other := range records.All(c.Store.View()) {
		if other.Node.ID == r.Move.To.ID && localvolume.IsInside(other.Name, r.Name) {
			return fmt.Errorf("node %s has the current data of %s; move that to %s first", r.Move.To, other.Name, r.Node)
		}
	}
	return nil
}

// checkExpendable returns an error unless the target's volume is empty, or is an unchanged older copy. path is Usage.Path
// on the target.
func (c Checker) checkExpendable(ctx context.Context, r *localvolume.Record, path string) error {
	target := r.Move.To
	// A task of a global service may have started on the target since the move began.
	if there := records.Get(c.Store.View(), r.Name).CopyOn(target.ID); there != nil && there.Origin == localvolume.Moved {
		if there.LastChange == 0 {
			return nil
		}
		usage, err := c.Engines.Usage(ctx, target.ID, r.Name, 0)
		if err != nil {
			return err
		}
		if usage.LastChange == there.LastChange {
			return nil
		}
	}
	isEmpty, err := c.Engines.IsEmpty(ctx, target.ID, r.Name)
	switch {
	case err != nil:
		return err
	case isEmpty:
		return nil
	case localvolume.IsDirectory(r.Name):
		path = r.Name
	case path == "":
		return fmt.Errorf("node %s has other data in a volume %s; remove that with docker volume rm %[1]s/%[2]s, "+
			"or use skep volume move --replace, which deletes what that node has in all volumes of the move", target, r.Name)
	}
	return fmt.Errorf("node %s has other files at %s; move them away, or use skep volume move --replace, "+
		"which keeps them as an older copy, but DELETES what that node has in the volumes that move along", target, path)
}
