package swarmstate

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// Volume implements state.Swarm.
func (s *State) Volume(name string) *state.VolumeRecord {
	v := s.view()
	r := volumes.Get(v, name)
	if r == nil || r.PerNode {
		return nil
	}
	out := &state.VolumeRecord{Copies: map[string]state.VolumeCopy{}}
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
		other := state.VolumeCopy{NodeName: c.Node.String()}
		if c.Origin == localvolume.Moved || c.Origin == localvolume.Abandoned {
			other.Superseded = c.Since
		}
		out.Copies[volumes.Successor(v, c.Node.ID)] = other
	}
	return out
}

// NeedsVolume implements state.Swarm.
func (s *State) NeedsVolume(nodeID, name string) bool {
	return volumes.IsNeeded(s.view(), nodeID, name)
}

// removalTimeout limits the wait for a leader that does not reach a majority.
const removalTimeout = 20 * time.Second

// VolumeRemoved implements state.Swarm.
func (s *State) VolumeRemoved(ctx context.Context, name string, nodeIDs []string, everywhere bool) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	leader, err := s.manager.Volumes(ctx)
	if err != nil {
		return false, err
	}
	request := &skepv1.VolumeRemovedRequest{Volume: name, NodeIds: nodeIDs, Everywhere: everywhere}
	resp, err := leader.Removed(ctx, request)
	// An older leader ignores records. The next newer one finds that the volume is gone.
	if err != nil && status.Code(err) != codes.Unimplemented {
		return false, leaderError(err)
	}
	return resp.GetEnded(), nil
}
