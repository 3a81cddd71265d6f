package model

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/swarm/access"
)

// readUser returns the user as which a manager of skep knows this client, or nil for an admin.
func (s *session) readUser(ctx context.Context) (*access.User, error) {
	u, err := s.api.Self(ctx)
	switch {
	case errdefs.IsPermissionDenied(err):
		return nil, nil // an authorization plugin may not know the route
	case err != nil:
		return nil, fmt.Errorf("read the user's role: %w", err)
	case u.IsAdmin():
		return nil, nil
	}
	return u, nil
}

// Allows reports whether the user has at least this role.
func (v *View) Allows(role access.Role) bool { return v.User.IsAdmin() || v.User.Role.Includes(role) }
