package networkdb

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// findTimeout is how long Find waits for a network that has just been created.
const findTimeout = 5 * time.Second

// Find returns a network that containers can be attached to manually. Its errors have Docker's
// text.
func (s *Server) Find(ctx context.Context, r *skepv1.FindRequest) (*skepv1.FindResponse, error) {
	if err := s.ready(ctx); err != nil {
		return nil, err
	}
	n := s.awaitNetwork(ctx, r.GetName())
	switch {
	case n == nil:
		return nil, status.Errorf(codes.NotFound, "network %s not found", r.GetName())
	case !n.GetSpec().GetAttachable():
		return nil, status.Errorf(codes.PermissionDenied, "network %s not manually attachable", r.GetName())
	case n.GetDriverState().GetName() == "":
		return nil, status.Errorf(codes.Unavailable, "network %s has no subnet yet", r.GetName())
	}
	return &skepv1.FindResponse{Network: n}, nil
}

// awaitNetwork returns a network, or nil. Right after `docker network create`, this manager may not have it yet, and
// it gets its subnet a moment later.
func (s *Server) awaitNetwork(ctx context.Context, name string) *swarmv1.Network {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	if s.cfg.Store.View().Networks.Find(name) == nil && s.cfg.CatchUp != nil {
		_ = s.cfg.CatchUp(ctx) // without a majority, this manager's state is the best there is
	}
	_, watch := s.cfg.Store.Watch(store.KindNetwork)
	defer watch.Close()
	for {
		n := s.cfg.Store.View().Networks.Find(name)
		if !n.GetSpec().GetAttachable() || n.GetDriverState().GetName() != "" {
			return n
		}
		if _, err := watch.Next(ctx); err != nil {
			return n
		}
	}
}
