package swarmstate

import (
	"fmt"
	"time"

	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/localvolume"
	"github.com/skep/skep/internal/swarm/manager/volumes"
)

// Volume implements state.Swarm.
func (s *State) Volume(name string) *state.VolumeRecord {
	v := s.view()
	r := volumes.Get(v, name)
	if r == nil {
		return nil
	}
	out := &state.VolumeRecord{Copies: map[string]time.Time{}}
	switch r.State {
	case localvolume.New, localvolume.Shared:
		return nil
	case localvolume.GivenUp:
	case localvolume.Placed:
		out.NodeID, out.NodeName = volumes.Successor(v, r.Node.ID), r.Node.String()
	case localvolume.Missing:
		out.Undecided = fmt.Sprintf("volume %s has vanished from node %s; restore it and run "+
			"skep volume use %[1]s %[2]s, or start with an empty one: skep volume give-up %[1]s", name, r.Node)
	default:
		out.Undecided = fmt.Sprintf("volume %s has data on several nodes; see skep volume ls, "+
			"and choose the current copy: skep volume use %[1]s NODE", name)
	}
	if r.Move != nil {
		out.TargetID, out.TargetName = r.Move.To.ID, r.Move.To.String()
	}
	for _, c := range r.Copies {
		var superseded time.Time
		if c.Origin == localvolume.Moved || c.Origin == localvolume.Abandoned {
			superseded = c.Since
		}
		out.Copies[volumes.Successor(v, c.Node.ID)] = superseded
	}
	return out
}
