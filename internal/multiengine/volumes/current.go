package volumes

import (
	"slices"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/state"
)

// currentCopies is like volumes, but returns only the current copy if ref is the name of a volume that has one.
func (vs *Volumes) currentCopies(ref string) ([]*volume, error) {
	found, name := vs.volumes(ref), state.PlainName(ref)
	id, hostname := vs.currentNode(name)
	if id == "" || len(found) == 0 {
		return found, nil
	}
	if i := slices.IndexFunc(found, func(v *volume) bool { return isNode(v.engine, id) }); i >= 0 {
		return found[i : i+1], nil
	}
	for _, e := range vs.cluster.Engines() {
		if isNode(e, id) { // its inventory may be late
			return []*volume{{&engine.Volume{Name: name, Driver: LocalDriver}, e}}, nil
		}
	}
	return nil, state.Errorf(errdefs.ErrUnavailable, "volume %s has its data on node %s, which is down or "+
		"cannot be asked; see skep volume ls, or name another copy as NODE/%[1]s", name, hostname)
}

// currentNode returns the node on which a swarm has recorded the current copy of a volume, or empty strings.
func (vs *Volumes) currentNode(volume string) (id, hostname string) {
	if !vs.cluster.InSwarm() {
		return "", ""
	}
	record := vs.cluster.Config.Swarm.Volume(volume)
	if record == nil {
		return "", ""
	}
	return record.NodeID, record.NodeName
}

func isNode(e *engine.Engine, nodeID string) bool {
	id := e.Identity()
	return nodeID != "" && id != nil && id.ID == nodeID
}
