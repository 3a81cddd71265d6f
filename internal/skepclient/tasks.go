package skepclient

import (
	"context"
	"encoding/json"
	"net/url"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/model/extension"
)

// Tasks is like TaskList, and also returns why each task waits or has failed. It works with Docker's swarm mode too.
func (c *Client) Tasks(ctx context.Context, filters client.Filters) ([]extension.Task, error) {
	query := url.Values{}
	if len(filters) > 0 {
		encoded, _ := json.Marshal(filters) // maps of strings cannot fail
		query.Set("filters", string(encoded))
	}
	return call[[]extension.Task](ctx, c, get("/tasks", query))
}
