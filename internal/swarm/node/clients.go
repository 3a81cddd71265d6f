package node

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// Control returns a client of this node's manager, which forwards calls to the leader where
// necessary. The error says why there is no manager.
func (n *Node) Control(context.Context) (swarmv1.ControlClient, error) {
	return managerClient(n, swarmv1.NewControlClient)
}

// Watch is like Control, for the Watch service.
func (n *Node) Watch(context.Context) (swarmv1.WatchClient, error) {
	return managerClient(n, swarmv1.NewWatchClient)
}

// Logs is like Control, for the Logs service.
func (n *Node) Logs(context.Context) (swarmv1.LogsClient, error) {
	return managerClient(n, swarmv1.NewLogsClient)
}

// CA is like Control, for the CA service.
func (n *Node) CA(context.Context) (swarmv1.CAClient, error) {
	return managerClient(n, swarmv1.NewCAClient)
}

// Volumes is like Control, for the Volumes service.
func (n *Node) Volumes(context.Context) (skepv1.VolumesClient, error) {
	return managerClient(n, skepv1.NewVolumesClient)
}

// OneOffs is like Control, for the OneOffs service.
func (n *Node) OneOffs(context.Context) (skepv1.OneOffsClient, error) {
	return managerClient(n, skepv1.NewOneOffsClient)
}

func managerClient[C any](n *Node, newClient func(grpc.ClientConnInterface) C) (none C, _ error) {
	conn, err := n.managerConn()
	if err != nil {
		return none, err
	}
	return newClient(conn), nil
}

// managerConn returns the connection to this node's manager, or why none serves requests.
func (n *Node) managerConn() (*grpc.ClientConn, error) {
	if err := n.leaderlessByExpiry(); err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	m := n.member
	switch {
	case n.state == locked, errors.Is(n.err, ErrExpired):
		return nil, n.err
	case m == nil:
		return nil, ErrNoSwarm
	case m.client != nil:
		return m.client, nil
	case m.managerErr != nil:
		return nil, m.managerErr
	case m.identity == nil || m.identity.Subject().Role == swarmv1.NodeRole_MANAGER:
		return nil, ErrNotReady
	}
	return nil, ErrWorker
}

// CheckQuorum returns an error if this node's manager has been without a leader for longer than an election.
func (n *Node) CheckQuorum() error {
	if it := n.runningManager(); it != nil && it.LostQuorum() {
		return rpc.ErrNoLeader
	}
	return nil
}

// HasNetwork reports whether the store of this node's manager has a network with that name.
func (n *Node) HasNetwork(name string) bool {
	s := n.Store()
	return s != nil && s.View().Networks.ByName(name) != nil
}

// StackWritingTo is records.StackWritingTo for the store of this node's manager.
func (n *Node) StackWritingTo(volume string) string {
	s := n.Store()
	if s == nil {
		return ""
	}
	return records.StackWritingTo(s.View(), volume)
}

// HasStack reports whether the store of this node's manager has a service of that stack.
func (n *Node) HasStack(name string) bool {
	s := n.Store()
	return s != nil && control.HasStack(s.View(), name)
}

// Secret returns a secret with its data from the store of this node's manager, or nil.
func (n *Node) Secret(id string) *swarmv1.Secret {
	if s := n.Store(); s != nil {
		return s.View().Secrets.Get(id)
	}
	return nil
}

// ConnectManager returns a connection to any manager of the swarm. done closes it, and records whether the manager
// was reachable.
func (n *Node) ConnectManager(ctx context.Context) (conn *grpc.ClientConn, done func(reachable bool), err error) {
	m := n.membership()
	if m == nil {
		return nil, nil, ErrNotReady
	}
	return m.connect(ctx)
}
