package skepclient

import (
	"context"
	"net/url"
	"strconv"

	"github.com/skep/skep/internal/swarm/model/fit"
)

// Fit asks the scheduler which nodes can take some waiting tasks of a service. Without tasks, it asks about one more
// replica.
func (c *Client) Fit(ctx context.Context, serviceID string, taskIDs ...string) (fit.Answer, error) {
	return call[fit.Answer](ctx, c, get("/services/"+serviceID+fit.Suffix, url.Values{"task": taskIDs}))
}

// FitWith asks the scheduler how many tasks of a service would wait if they had other reservations.
func (c *Client) FitWith(ctx context.Context, serviceID string, nanoCPUs, memory int64) (fit.Answer, error) {
	query := url.Values{"nanocpus": {strconv.FormatInt(nanoCPUs, 10)}, "memory": {strconv.FormatInt(memory, 10)}}
	return call[fit.Answer](ctx, c, get("/services/"+serviceID+fit.Suffix, query))
}
