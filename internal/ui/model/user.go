package model

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/skep/skep/internal/swarm/access"
)

// maxUser is the size of the largest grant that is read, in bytes.
const maxUser = 1 << 20

// readUser returns the user as which a manager of skep knows this client, or nil for an admin.
func (s *session) readUser(ctx context.Context) (*access.User, error) {
	resp, err := s.get(ctx, access.SelfPath)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusForbidden {
		return nil, nil // an older release, or an authorization plugin that does not know the route
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("read the user's role: %w", errorOf(resp))
	}
	var u *access.User
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxUser)).Decode(&u); err != nil || u.IsAdmin() {
		return nil, err
	}
	return u, nil
}

// Allows reports whether the user has at least this role.
func (v *View) Allows(role access.Role) bool { return v.User.IsAdmin() || v.User.Role.Includes(role) }
