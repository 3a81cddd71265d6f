package rpc

import (
	"context"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Service names in health checks between managers.
const (
	HealthRaft    = "Raft"       // on the swarm port; checked before a new member joins Raft
	HealthControl = "ControlAPI" // on the control socket
)

// Health implements the gRPC health service. The server as a whole, which is the service with the
// empty name, is always SERVING.
type Health struct {
	swarmv1.UnimplementedHealthServer
	mu      sync.Mutex // guards serving
	serving map[string]bool
}

var _ swarmv1.HealthServer = (*Health)(nil)

// NewHealth returns a Health that knows only the server as a whole.
func NewHealth() *Health { return &Health{serving: map[string]bool{"": true}} }

// Set sets the status of a service. A service is unknown until the first call.
func (h *Health) Set(service string, serving bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.serving[service] = serving
}

// Check implements the Health service.
func (h *Health) Check(_ context.Context, r *swarmv1.HealthCheckRequest) (*swarmv1.HealthCheckResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	serving, known := h.serving[r.GetService()]
	switch {
	case !known:
		return nil, status.Errorf(codes.NotFound, "unknown service %q", r.GetService())
	case serving:
		return &swarmv1.HealthCheckResponse{Status: swarmv1.HealthCheckResponse_SERVING}, nil
	}
	return &swarmv1.HealthCheckResponse{Status: swarmv1.HealthCheckResponse_NOT_SERVING}, nil
}
