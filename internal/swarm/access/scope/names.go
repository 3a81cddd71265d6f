package scope

import (
	"context"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
)

// checkNames returns an error if a spec would take a DNS name of another stack. The spec must name its networks by
// their IDs.
func (c *Client) checkNames(ctx context.Context, spec *swarmv1.ServiceSpec) error {
	if len(c.user.Networks) == 0 {
		return nil // the user shares no network
	}
	networks, _, err := c.networksOf(ctx, spec)
	if err != nil || len(networks) == 0 {
		return err
	}
	all, err := c.leader.ListServices(ctx, &swarmv1.ListServicesRequest{})
	if err != nil {
		return err
	}
	return access.CheckNames(c.user, spec, networks, all.GetServices())
}
