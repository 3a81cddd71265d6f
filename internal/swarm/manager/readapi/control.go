package readapi

import (
	"context"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/scope"
)

// read calls a method of the Control service in the role of a reading task.
func read[Request, Response any](
	ctx context.Context, s *Server,
	method func(swarmv1.ControlClient, context.Context, *Request, ...grpc.CallOption) (*Response, error), r *Request,
) (response *Response, err error) {
	err = s.serve(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		response, err = method(scope.Control(swarmv1.NewControlClient(conn), access.ReadingTask(), nil), ctx, r)
		return err
	})
	return response, err
}

// GetNode implements skepv1.ReadingServer.
func (s *Server) GetNode(ctx context.Context, r *swarmv1.GetNodeRequest) (*swarmv1.GetNodeResponse, error) {
	return read(ctx, s, swarmv1.ControlClient.GetNode, r)
}

// ListNodes implements skepv1.ReadingServer.
func (s *Server) ListNodes(ctx context.Context, r *swarmv1.ListNodesRequest) (*swarmv1.ListNodesResponse, error) {
	return read(ctx, s, swarmv1.ControlClient.ListNodes, r)
}

// GetService implements skepv1.ReadingServer.
func (s *Server) GetService(ctx context.Context, r *swarmv1.GetServiceRequest) (*swarmv1.GetServiceResponse, error) {
	return read(ctx, s, swarmv1.ControlClient.GetService, r)
}

// ListServices implements skepv1.ReadingServer.
func (s *Server) ListServices(
	ctx context.Context, r *swarmv1.ListServicesRequest,
) (*swarmv1.ListServicesResponse, error) {
	return read(ctx, s, swarmv1.ControlClient.ListServices, r)
}

// ListServiceStatuses implements skepv1.ReadingServer.
func (s *Server) ListServiceStatuses(
	ctx context.Context, r *swarmv1.ListServiceStatusesRequest,
) (*swarmv1.ListServiceStatusesResponse, error) {
	return read(ctx, s, swarmv1.ControlClient.ListServiceStatuses, r)
}

// GetTask implements skepv1.ReadingServer.
func (s *Server) GetTask(ctx context.Context, r *swarmv1.GetTaskRequest) (*swarmv1.GetTaskResponse, error) {
	return read(ctx, s, swarmv1.ControlClient.GetTask, r)
}

// ListTasks implements skepv1.ReadingServer.
func (s *Server) ListTasks(ctx context.Context, r *swarmv1.ListTasksRequest) (*swarmv1.ListTasksResponse, error) {
	return read(ctx, s, swarmv1.ControlClient.ListTasks, r)
}

// ListNetworks implements skepv1.ReadingServer.
func (s *Server) ListNetworks(
	ctx context.Context, r *swarmv1.ListNetworksRequest,
) (*swarmv1.ListNetworksResponse, error) {
	return read(ctx, s, swarmv1.ControlClient.ListNetworks, r)
}

// ListClusters implements skepv1.ReadingServer.
func (s *Server) ListClusters(
	ctx context.Context, r *swarmv1.ListClustersRequest,
) (*swarmv1.ListClustersResponse, error) {
	return read(ctx, s, swarmv1.ControlClient.ListClusters, r)
}
