package volumes

import (
	"context"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine/state"
)

// removeHere removes the volume that a plain name means on a manager with RunHere: this machine's, or else one that
// belongs to no single node, because it is a plugin's or a service's. Other nodes keep their separate volumes.
func (vs *Volumes) removeHere(ctx context.Context, name string, force bool) error {
	var own, shared []*volume
	var elsewhere []string
	for _, v := range vs.volumes(name) {
		switch {
		case vs.cluster.IsOwn(v.engine):
			own = append(own, v)
		case IsLocal(v.Volume):
			elsewhere = append(elsewhere, v.fullName())
		default:
			shared = append(shared, v)
		}
	}
	found := own
	if len(own) == 0 || !IsLocal(own[0].Volume) {
		found = slices.Concat(own, shared)
	}
	if record := vs.cluster.Config.Swarm.Volume(name); record != nil {
		node := vs.cluster.Config.OwnNode()
		older, hasCopy := record.Copies[node]
		switch {
		case len(own) == 0 || record.NodeID == node || record.TargetID != "":
			return vs.removeRecorded(ctx, "", name, record, found, force)
		case hasCopy:
			return state.Errorf(errdefs.ErrConflict, "this machine's copy of volume %s is not the current one%s, so "+
				"nothing was removed; see skep volume ls, and name each copy to remove, such as %s",
				name, older.Warning(), own[0].fullName())
		}
	}
	switch {
	case len(found) > 0 || force:
		return vs.removeUnused(ctx, found, force)
	case len(elsewhere) > 0:
		return state.Errorf(errdefs.ErrNotFound, "get %s: no such volume on this machine; "+
			"to remove that of another node, name it: %s", name, state.SomeOf(elsewhere))
	default:
		return noSuchVolume(name)
	}
}
