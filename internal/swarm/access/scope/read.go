package scope

import (
	"context"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// GetNode implements swarmv1.ControlClient.
func (c *Client) GetNode(
	ctx context.Context, r *swarmv1.GetNodeRequest, _ ...grpc.CallOption,
) (*swarmv1.GetNodeResponse, error) {
	found, err := c.leader.GetNode(ctx, r)
	shown, err := one("node", r.GetNodeId(), found.GetNode(), err, c.visibleNode)
	return &swarmv1.GetNodeResponse{Node: shown}, err
}

// ListNodes implements swarmv1.ControlClient.
func (c *Client) ListNodes(
	ctx context.Context, r *swarmv1.ListNodesRequest, _ ...grpc.CallOption,
) (*swarmv1.ListNodesResponse, error) {
	all, err := c.leader.ListNodes(ctx, r)
	return &swarmv1.ListNodesResponse{Nodes: only(all.GetNodes(), c.visibleNode)}, err
}

// GetService implements swarmv1.ControlClient.
func (c *Client) GetService(
	ctx context.Context, r *swarmv1.GetServiceRequest, _ ...grpc.CallOption,
) (*swarmv1.GetServiceResponse, error) {
	found, err := c.leader.GetService(ctx, r)
	shown, err := one("service", r.GetServiceId(), found.GetService(), err, c.visibleService)
	return &swarmv1.GetServiceResponse{Service: shown}, err
}

// ListServices implements swarmv1.ControlClient.
func (c *Client) ListServices(
	ctx context.Context, r *swarmv1.ListServicesRequest, _ ...grpc.CallOption,
) (*swarmv1.ListServicesResponse, error) {
	all, err := c.leader.ListServices(ctx, r)
	return &swarmv1.ListServicesResponse{Services: only(all.GetServices(), c.visibleService)}, err
}

// GetTask implements swarmv1.ControlClient.
func (c *Client) GetTask(
	ctx context.Context, r *swarmv1.GetTaskRequest, _ ...grpc.CallOption,
) (*swarmv1.GetTaskResponse, error) {
	found, err := c.leader.GetTask(ctx, r)
	shown, err := one("task", r.GetTaskId(), found.GetTask(), err, c.visibleTask)
	return &swarmv1.GetTaskResponse{Task: shown}, err
}

// ListTasks implements swarmv1.ControlClient.
func (c *Client) ListTasks(
	ctx context.Context, r *swarmv1.ListTasksRequest, _ ...grpc.CallOption,
) (*swarmv1.ListTasksResponse, error) {
	all, err := c.leader.ListTasks(ctx, r)
	return &swarmv1.ListTasksResponse{Tasks: only(all.GetTasks(), c.visibleTask)}, err
}

// GetNetwork implements swarmv1.ControlClient.
func (c *Client) GetNetwork(
	ctx context.Context, r *swarmv1.GetNetworkRequest, _ ...grpc.CallOption,
) (*swarmv1.GetNetworkResponse, error) {
	found, err := c.leader.GetNetwork(ctx, r)
	shown, err := one("network", r.GetNetworkId(), found.GetNetwork(), err, c.visibleNetwork)
	return &swarmv1.GetNetworkResponse{Network: shown}, err
}

// ListNetworks implements swarmv1.ControlClient.
func (c *Client) ListNetworks(
	ctx context.Context, r *swarmv1.ListNetworksRequest, _ ...grpc.CallOption,
) (*swarmv1.ListNetworksResponse, error) {
	all, err := c.leader.ListNetworks(ctx, r)
	return &swarmv1.ListNetworksResponse{Networks: only(all.GetNetworks(), c.visibleNetwork)}, err
}

// GetSecret implements swarmv1.ControlClient.
func (c *Client) GetSecret(
	ctx context.Context, r *swarmv1.GetSecretRequest, _ ...grpc.CallOption,
) (*swarmv1.GetSecretResponse, error) {
	found, err := c.leader.GetSecret(ctx, r)
	shown, err := one("secret", r.GetSecretId(), found.GetSecret(), err, c.visibleSecret)
	return &swarmv1.GetSecretResponse{Secret: shown}, err
}

// ListSecrets implements swarmv1.ControlClient.
func (c *Client) ListSecrets(
	ctx context.Context, r *swarmv1.ListSecretsRequest, _ ...grpc.CallOption,
) (*swarmv1.ListSecretsResponse, error) {
	all, err := c.leader.ListSecrets(ctx, r)
	return &swarmv1.ListSecretsResponse{Secrets: only(all.GetSecrets(), c.visibleSecret)}, err
}

// GetConfig implements swarmv1.ControlClient.
func (c *Client) GetConfig(
	ctx context.Context, r *swarmv1.GetConfigRequest, _ ...grpc.CallOption,
) (*swarmv1.GetConfigResponse, error) {
	found, err := c.leader.GetConfig(ctx, r)
	shown, err := one("config", r.GetConfigId(), found.GetConfig(), err, c.visibleConfig)
	return &swarmv1.GetConfigResponse{Config: shown}, err
}

// ListConfigs implements swarmv1.ControlClient.
func (c *Client) ListConfigs(
	ctx context.Context, r *swarmv1.ListConfigsRequest, _ ...grpc.CallOption,
) (*swarmv1.ListConfigsResponse, error) {
	all, err := c.leader.ListConfigs(ctx, r)
	return &swarmv1.ListConfigsResponse{Configs: only(all.GetConfigs(), c.visibleConfig)}, err
}

// ListClusters implements swarmv1.ControlClient.
func (c *Client) ListClusters(
	ctx context.Context, r *swarmv1.ListClustersRequest, _ ...grpc.CallOption,
) (*swarmv1.ListClustersResponse, error) {
	all, err := c.leader.ListClusters(ctx, r)
	return &swarmv1.ListClustersResponse{Clusters: only(all.GetClusters(), c.visibleCluster)}, err
}

// ListServiceStatuses implements swarmv1.ControlClient. It does not filter: it returns only numbers of tasks, and
// callers have the IDs from ListServices.
func (c *Client) ListServiceStatuses(
	ctx context.Context, r *swarmv1.ListServiceStatusesRequest, _ ...grpc.CallOption,
) (*swarmv1.ListServiceStatusesResponse, error) {
	return c.leader.ListServiceStatuses(ctx, r)
}
