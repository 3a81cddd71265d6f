package node

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// provenFor is how long new connections go to the manager that has won a race.
const provenFor = 10 * time.Second

// provenManager is another node's manager through which a call has reached the leader.
type provenManager struct {
	peer  *swarmv1.Peer
	until time.Time
}

// race makes a call through all managers at once; see [agent.Config].
func (m *membership) race(ctx context.Context, call func(context.Context, *grpc.ClientConn) error) {
	m.callAll(ctx, call, func(winner provenManager) {
		m.node.mu.Lock()
		defer m.node.mu.Unlock()
		m.proven = winner
	})
}

// callAll makes a call through all managers at once, until one has succeeded. It calls onSuccess with that one.
func (m *membership) callAll(ctx context.Context, call func(context.Context, *grpc.ClientConn) error, onSuccess func(provenManager)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var calls sync.WaitGroup
	var first sync.Once
	try := func(conn *grpc.ClientConn, winner provenManager) {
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
			calls.Go(func() { try(conn, provenManager{}) })
		}
	}
	for _, peer := range m.remotes.List() {
		if peer.GetNodeId() == m.identity.Subject().NodeID {
			continue
		}
		conn, err := rpc.Dial(peer.GetAddr(), m.identity.ClientTLS(ca.ManagerName), m.node.cfg.DialOptions...)
		if err == nil {
			calls.Go(func() { try(conn, provenManager{peer, time.Now().Add(provenFor)}) })
		}
	}
	calls.Wait()
}

// proveManager makes the next connections of a worker go to a manager that reaches the leader. A call that is not
// repeated needs that, because a random manager may be down.
func (n *Node) proveManager(ctx context.Context) {
	n.mu.Lock()
	m := n.member
	picksAtRandom := m != nil && m.remotes != nil && time.Now().After(m.proven.until)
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
func (m *membership) onManagerFailed(peer *swarmv1.Peer) {
	m.node.mu.Lock()
	defer m.node.mu.Unlock()
	if m.proven.peer.GetAddr() == peer.GetAddr() {
		m.proven = provenManager{}
	}
	if !m.contactLost {
		m.contactLost = true
		m.node.changed.Notify()
	}
}
