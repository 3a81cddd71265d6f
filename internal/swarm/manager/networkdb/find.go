package networkdb

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// Find returns a network that containers can be attached to manually. Its errors have Docker's
// text.
func (s *Server) Find(ctx context.Context, r *skepv1.FindRequest) (*skepv1.FindResponse, error) {
	if err := s.ready(ctx); err != nil {
		return nil, err
	}
	n := s.cfg.Store.View().Networks.Find(r.GetName())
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
