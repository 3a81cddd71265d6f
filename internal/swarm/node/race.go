package node

import (
	"context"
	"sync"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// race makes a call through all managers at once; see [agent.Config].
func (m *membership) race(ctx context.Context, call func(context.Context, *grpc.ClientConn) error) {
	m.callAll(ctx, call, m.remotes.Prefer)
}

// callAll makes a call through all managers at once, until one has succeeded. It calls onSuccess with that one,
// or with nil for this node's own manager.
func (m *membership) callAll(ctx context.Context, call func(context.Context, *grpc.ClientConn) error, onSuccess func(*swarmv1.Peer)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var calls sync.WaitGroup
	var first sync.Once
	try := func(conn *grpc.ClientConn, winner *swarmv1.Peer) {
		defer conn.Close()
		if call(ctx, conn) != nil {
			return
		}
		first.Do(func() {
			cancel()
			onSuccess(winner)
		})
	}
	if own := m.ownManager(); own != nil {
		if conn, err := own.Connect(); err == nil {
			calls.Go(func() { try(conn, nil) })
		}
	}
	for _, peer := range m.remotes.List() {
		if peer.GetNodeId() == m.identity.Subject().NodeID {
			continue
		}
		conn, err := rpc.Dial(peer.GetAddr(), m.identity.ClientTLS(ca.ManagerName), m.node.cfg.DialOptions...)
		if err == nil {
			calls.Go(func() { try(conn, peer) })
		}
	}
	calls.Wait()
}

// proveManager makes the next connections of a worker go to a manager that reaches the leader. A call that is not
// repeated needs that, because a random manager may be down.
func (n *Node) proveManager(ctx context.Context) {
	n.mu.Lock()
	m := n.member
	picksAtRandom := m != nil && m.remotes != nil && m.remotes.Preferred() == nil
	n.mu.Unlock()
	if !picksAtRandom || m.ownManager() != nil {
		return
	}
	m.race(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := swarmv1.NewCAClient(conn).GetRootCACertificate(ctx, &swarmv1.GetRootCACertificateRequest{})
		return err
	})
}

// onManagerFailed is called when a connection to another node's manager has failed.
func (m *membership) onManagerFailed() {
	m.node.mu.Lock()
	defer m.node.mu.Unlock()
	if !m.contactLost {
		m.contactLost = true
		m.node.changed.Notify()
	}
}
