package node

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Control returns a client of this node's manager, which forwards calls to the leader where
// necessary. The error says why there is no manager.
func (n *Node) Control(ctx context.Context) (swarmv1.ControlClient, error) {
	conn, err := n.manager(ctx)
	if err != nil {
		return nil, err
	}
	return swarmv1.NewControlClient(conn), nil
}

// Watch is like Control, for the Watch service.
func (n *Node) Watch(ctx context.Context) (swarmv1.WatchClient, error) {
	conn, err := n.manager(ctx)
	if err != nil {
		return nil, err
	}
	return swarmv1.NewWatchClient(conn), nil
}

// Logs is like Control, for the Logs service.
func (n *Node) Logs(ctx context.Context) (swarmv1.LogsClient, error) {
	conn, err := n.manager(ctx)
	if err != nil {
		return nil, err
	}
	return swarmv1.NewLogsClient(conn), nil
}

// CA is like Control, for the CA service.
func (n *Node) CA(ctx context.Context) (swarmv1.CAClient, error) {
	conn, err := n.manager(ctx)
	if err != nil {
		return nil, err
	}
	return swarmv1.NewCAClient(conn), nil
}

func (n *Node) manager(context.Context) (*grpc.ClientConn, error) {
	if err := n.managerError(); err != nil {
		return nil, err
	}
	n.mu.Lock()
	m := n.member
	n.mu.Unlock()
	if m == nil {
		return nil, ErrNoSwarm
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.client == nil {
		return nil, ErrNotReady
	}
	return m.client, nil
}

// managerError returns why this node has no manager that serves requests, or nil if it has one.
func (n *Node) managerError() error {
	n.mu.Lock()
	m, trouble := n.member, n.loadErr
	n.mu.Unlock()
	switch {
	case errors.Is(trouble, ErrLocked), errors.Is(trouble, ErrExpired):
		return trouble
	case m == nil:
		return ErrNoSwarm
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.client != nil:
		return nil
	case m.identity == nil || m.identity.Subject().Role == swarmv1.NodeRole_MANAGER:
		return ErrNotReady
	}
	return ErrWorker
}
