package networkdb

import (
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// Look sends a node the state of all its networks once.
func (s *Server) Look(_ *skepv1.LookRequest, stream grpc.ServerStreamingServer[skepv1.FollowResponse]) error {
	node := rpc.CallerFrom(stream.Context()).NodeID
	if node == "" {
		return status.Error(codes.PermissionDenied, "only nodes look at their networks")
	}
	if err := s.ready(stream.Context()); err != nil {
		return err
	}
	s.mu.Lock()
	unlock := sync.OnceFunc(s.mu.Unlock)
	defer unlock()
	updates, _ := s.state.diff(node, map[string]uint64{}, false)
	unlock()
	for m := range new(packer).pack(updates, nil, maxMessage) {
		if err := stream.Send(m); err != nil {
			return err
		}
	}
	return nil
}
