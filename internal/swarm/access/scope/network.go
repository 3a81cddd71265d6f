package scope

import (
	"context"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
)

// CreateNetwork implements swarmv1.ControlClient.
func (c *Client) CreateNetwork(
	ctx context.Context, r *swarmv1.CreateNetworkRequest, _ ...grpc.CallOption,
) (*swarmv1.CreateNetworkResponse, error) {
	if err := access.CheckNetwork(c.user, r.GetSpec()); err != nil {
		return nil, err
	}
	return c.leader.CreateNetwork(ctx, r)
}

// RemoveNetwork implements swarmv1.ControlClient.
func (c *Client) RemoveNetwork(
	ctx context.Context, r *swarmv1.RemoveNetworkRequest, _ ...grpc.CallOption,
) (*swarmv1.RemoveNetworkResponse, error) {
	found, err := c.GetNetwork(ctx, &swarmv1.GetNetworkRequest{NetworkId: r.GetNetworkId()})
	if err != nil {
		return nil, err
	}
	spec := found.GetNetwork().GetSpec()
	isOwn := c.user.Role.Includes(access.Deployer) && c.user.Sees(spec.GetAnnotations().GetLabels())
	if !isOwn || spec.GetIngress() {
		return nil, access.Denied("the role %s does not allow removing network %s, which is not part of the user's stacks",
			c.user.Role, spec.GetAnnotations().GetName())
	}
	return c.leader.RemoveNetwork(ctx, &swarmv1.RemoveNetworkRequest{NetworkId: found.GetNetwork().GetId()})
}
