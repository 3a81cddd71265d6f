package userapi

import (
	"context"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/scope"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
)

// Node is a swarmapi.Node with clients that are limited to the user in the context of a request.
type Node struct {
	swarmapi.Node
	// Engines may be nil if all users are readers or admins.
	Engines
}

// Control implements swarmapi.Node.
func (n Node) Control(ctx context.Context) (swarmv1.ControlClient, error) {
	client, err := n.Node.Control(ctx)
	if user := access.UserOf(ctx); err == nil && !user.IsAdmin() {
		return scope.Control(client, user, n), nil
	}
	return client, err
}

// Watch implements swarmapi.Node.
func (n Node) Watch(ctx context.Context) (swarmv1.WatchClient, error) {
	client, err := n.Node.Watch(ctx)
	if user := access.UserOf(ctx); err == nil && !user.IsAdmin() {
		return scope.Watch(client, user, n), nil
	}
	return client, err
}

// Volumes implements swarmapi.Node.
func (n Node) Volumes(ctx context.Context) (skepv1.VolumesClient, error) {
	client, err := n.Node.Volumes(ctx)
	user := access.UserOf(ctx)
	if err != nil || user.IsAdmin() {
		return client, err
	}
	control, err := n.Node.Control(ctx)
	if err != nil {
		return nil, err
	}
	return scope.Volumes(client, scope.Control(control, user, n)), nil
}
