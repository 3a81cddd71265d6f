package skepclient

import (
	"context"
	"net/url"

	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// PlanHomes asks where the data of a stack would be after a deploy. It changes nothing.
func (c *Client) PlanHomes(ctx context.Context, stack string, question volumestatus.HomesRequest) (volumestatus.Homes, error) {
	return call[volumestatus.Homes](ctx, c, post(history.StacksPath+"/"+stack+volumestatus.HomesSuffix, nil, question))
}

// ReserveHome makes a node the home of a directory that does not exist yet.
func (c *Client) ReserveHome(ctx context.Context, name, node, stack string) error {
	return c.do(ctx, post(volumePath(name)+"/use", url.Values{"node": {node}, "stack": {stack}, "reserve": {"true"}}, nil))
}
