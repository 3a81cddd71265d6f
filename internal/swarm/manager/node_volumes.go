package manager

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/manager/reported"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// nodeVolumes implements skepv1.NodeVolumesServer. The caller's certificate gives the node.
type nodeVolumes struct {
	skepv1.UnimplementedNodeVolumesServer
	store   *store.Store
	catchUp func(context.Context) error
	writes  reported.Limiter
}

func (s *nodeVolumes) Check(ctx context.Context, req *skepv1.NodeVolumeRequest) (*skepv1.CheckVolumeResponse, error) {
	if err := s.catchUp(ctx); err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	v, node := s.store.View(), rpc.CallerFrom(ctx).NodeID
	r := volumes.Get(v, req.GetVolume())
	return &skepv1.CheckVolumeResponse{
		Needed:    volumes.IsNeeded(v, node, req.GetVolume()),
		Elsewhere: r != nil && r.State == localvolume.Placed && volumes.Successor(v, r.Node.ID) != node,
	}, nil
}

func (s *nodeVolumes) Removed(
	ctx context.Context, req *skepv1.NodeVolumeRequest,
) (*skepv1.NodeVolumeRemovedResponse, error) {
	node := rpc.CallerFrom(ctx).NodeID
	if err := s.writes.Allow(node, len(req.GetVolume()), time.Now()); err != nil {
		return nil, err
	}
	return &skepv1.NodeVolumeRemovedResponse{}, s.store.Update(ctx, func(tx *store.Tx) error {
		_, err := volumes.Removed(tx, req.GetVolume(), []string{node}, false)
		return err
	})
}

func (s *nodeVolumes) Leases(ctx context.Context, _ *skepv1.LeasesRequest) (*skepv1.LeasesResponse, error) {
	if err := s.catchUp(ctx); err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return volumes.LeasesFor(s.store.View(), rpc.CallerFrom(ctx).NodeID), nil
}
