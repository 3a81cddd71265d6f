package skepclient

import (
	"context"
	"net/http"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/users"
)

// Self returns the user as which the manager knows this client.
func (c *Client) Self(ctx context.Context) (*access.User, error) {
	return call[*access.User](ctx, c, get(access.SelfPath, nil))
}

// Users returns all users with their grants.
func (c *Client) Users(ctx context.Context) ([]users.Status, error) {
	return call[[]users.Status](ctx, c, get(users.Path, nil))
}

// IssueCertificate signs the certificate of a user. The certificate is accepted once AddUser has stored it.
func (c *Client) IssueCertificate(ctx context.Context, r *users.AddRequest) (users.Issued, error) {
	return call[users.Issued](ctx, c, post(users.Path+"/"+r.Name+"/certificate", nil, r))
}

// AddUser stores a user.
func (c *Client) AddUser(ctx context.Context, r *users.AddRequest) (users.Status, error) {
	return call[users.Status](ctx, c, post(users.Path, nil, r))
}

// RemoveUser removes a user, and closes its connections.
func (c *Client) RemoveUser(ctx context.Context, name string) error {
	return c.do(ctx, request{method: http.MethodDelete, path: users.Path + "/" + name})
}
