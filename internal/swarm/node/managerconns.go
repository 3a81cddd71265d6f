package node

import (
	"crypto/tls"
	"io"
	"slices"
	"sync"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// managerConns is the set of a node's open connections to managers. A former manager may keep its
// side open, so the node itself closes them when it no longer trusts the other side.
type managerConns struct {
	mu   sync.Mutex // guards open, and the fields of its elements
	open map[*managerConn]struct{}
}

// managerConn is one connection of a managerConns.
type managerConn struct {
	conn   io.Closer
	verify func(tls.ConnectionState) error // with the node's current roots
	state  *tls.ConnectionState            // of the last handshake; nil before the first
}

// watch returns a managerConn that records the handshakes made with config.
func (s *managerConns) watch(config *tls.Config) *managerConn {
	c := &managerConn{verify: config.VerifyConnection}
	config.VerifyConnection = func(state tls.ConnectionState) error {
		s.mu.Lock()
		c.state = &state
		s.mu.Unlock()
		return c.verify(state)
	}
	return c
}

// add adds c, before its first handshake. The caller must call remove.
func (s *managerConns) add(c *managerConn, conn io.Closer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[*managerConn]struct{}{}
	}
	c.conn = conn
	s.open[c] = struct{}{}
}

func (s *managerConns) remove(c *managerConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, c)
}

// keepManagers closes the connections to all nodes but managers.
func (s *managerConns) keepManagers(managers []*swarmv1.Peer) {
	s.closeIf(func(c managerConn) bool {
		server, _ := ca.PeerSubject(*c.state)
		return !slices.ContainsFunc(managers, func(p *swarmv1.Peer) bool { return p.GetNodeId() == server.NodeID })
	})
}

// keepVerified closes the connections with certificates that the node's current roots do not verify.
func (s *managerConns) keepVerified() {
	s.closeIf(func(c managerConn) bool { return c.verify(*c.state) != nil })
}

func (s *managerConns) closeIf(untrusted func(managerConn) bool) {
	var established []managerConn
	s.mu.Lock()
	for c := range s.open {
		if c.state != nil {
			established = append(established, *c)
		}
	}
	s.mu.Unlock()
	for _, c := range established {
		if untrusted(c) {
			_ = c.conn.Close() // its owner sees the error, and connects again
		}
	}
}
