package volumes

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// removeRecorded removes a volume that the swarm has a record of, and updates the record. node is empty for
// all nodes. found are the volumes in the inventories.
func (vs *Volumes) removeRecorded(
	ctx context.Context, node, name string, record *state.VolumeRecord, found []*volume, force bool,
) error {
	if record.TargetID != "" {
		return state.Errorf(errdefs.ErrConflict,
			"volume %s is being moved to %s; wait, or run skep volume move --cancel %[1]s", name, record.TargetName)
	}
	plan, err := vs.planRemoval(node, name, record, found)
	if err != nil {
		return err
	}
	removedFrom, failure := vs.removeAll(ctx, plan.volumes, force)
	gone := plan.formerNodes
	for _, e := range removedFrom {
		if id := e.Identity(); id != nil {
			gone = append(gone, id.ID)
		}
	}
	everywhere, ended := node == "" && failure == nil, false
	if everywhere || len(gone) > 0 {
		// The data is gone even if the client has disconnected.
		ended, err = vs.cluster.Config.Swarm.VolumeRemoved(context.WithoutCancel(ctx), name, gone, everywhere)
	}
	switch {
	case failure != nil:
		return failure
	case err != nil:
		return state.Errorf(errdefs.ErrUnavailable,
			"volume %s was removed, but the swarm still has its record; repeat the command: %v", name, err)
	case force:
		return nil
	case len(plan.unreachable) > 0:
		return state.Errorf(errdefs.ErrUnavailable, "volume %s still has older copies on nodes that managers cannot "+
			"reach: %s; repeat the command when they answer, or remove the copies there", name, state.SomeOf(plan.unreachable))
	case len(gone) == 0 && !ended:
		return noSuchVolume(strings.TrimPrefix(node+"/"+name, "/"))
	}
	return nil
}

// removalPlan is what becomes of the copies of a recorded volume.
type removalPlan struct {
	volumes     []*volume // to remove
	formerNodes []string  // IDs of nodes with a copy that have left the swarm
	unreachable []string  // names of nodes with a copy that managers have no engine for
}

// planRemoval adds the recorded copies to found, because an inventory may be late. It returns an error if the
// current copy cannot be removed: the older ones are then all that the user can still reach.
func (vs *Volumes) planRemoval(node, name string, record *state.VolumeRecord, found []*volume) (removalPlan, error) {
	plan := removalPlan{volumes: found}
	engines := map[string]*engine.Engine{} // by node ID
	for _, e := range vs.cluster.Engines() {
		if id := e.Identity(); id != nil {
			engines[id.ID] = e
		}
	}
	hostnames := map[string]string{} // by node ID
	for id, c := range record.Copies {
		hostnames[id] = c.NodeName
	}
	if record.NodeID != "" {
		hostnames[record.NodeID] = record.NodeName
	}
	for _, id := range slices.Sorted(maps.Keys(hostnames)) {
		e, current := engines[id], id == record.NodeID
		named := node == id || node == hostnames[id]
		if e != nil {
			named = state.IsEngine(e, node) // the recorded hostname may be outdated
		}
		switch {
		case node != "" && !named:
		case !vs.cluster.Config.Swarm.HasNode(id):
			plan.formerNodes = append(plan.formerNodes, id)
		case current && (e == nil || !e.Answers()):
			return plan, state.Errorf(errdefs.ErrUnavailable, "volume %s has its data on node %s, which is down or "+
				"cannot be asked, so nothing was removed; to do without that data, run skep volume give-up %[1]s",
				name, hostnames[id])
		case e == nil:
			plan.unreachable = append(plan.unreachable, hostnames[id])
		case !slices.ContainsFunc(found, func(v *volume) bool { return v.engine == e }):
			plan.volumes = append(plan.volumes, &volume{&engine.Volume{Name: name, Driver: LocalDriver}, e})
		}
	}
	return plan, nil
}
