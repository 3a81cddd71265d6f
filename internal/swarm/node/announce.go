package node

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

const (
	// announceProtocol is the ALPN name of a connection with one announcement and its receipt.
	announceProtocol = "skep-announce"
	// announceTimeout bounds an announcement, and identifyTimeout a handshake that checks an address.
	announceTimeout = 4 * time.Second
	identifyTimeout = time.Second
	maxAnnouncement = 16 << 10 // bytes
	// maxAnnouncing is the number of announcements that are sent, or received, at a time. Further
	// received ones are dropped.
	maxAnnouncing = 32
)

// announcement is what nodes send each other outside of sessions, which need a known manager.
type announcement struct {
	// Managers are the addresses that the sending manager knows. The receiver checks them.
	Managers []peer `json:"managers,omitempty"`
	// Requested is set if an operator has run skep reconnect.
	Requested bool `json:"requested,omitempty"`
	// Clone is set if the sender does not take part because another machine is its node.
	Clone bool `json:"clone,omitempty"`
}

// receipt answers an announcement.
type receipt struct {
	Instance string `json:"instance"` // of the receiver's process
}

// incoming is a connection with an announcement, from the node that its certificate names.
type incoming struct {
	conn   net.Conn
	nodeID string
}

// dialNode returns a connection to addr if the certificate there has the name, which is a node ID or a role.
func (m *membership) dialNode(ctx context.Context, addr, name, protocol string) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	config := m.identity.ClientTLS(name)
	config.NextProtos = []string{protocol}
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return conn.(*tls.Conn), nil
}

// managerAt returns the node ID of the manager that answers at addr, or "".
func (m *membership) managerAt(ctx context.Context, addr string) string {
	conn, err := m.dialNode(ctx, addr, ca.ManagerName, "h2")
	if err != nil {
		return ""
	}
	defer conn.Close()
	subject, _ := ca.PeerSubject(conn.ConnectionState())
	return subject.NodeID
}

// announce sends a to the node at addr; name is as in dialNode.
func (m *membership) announce(ctx context.Context, addr, name string, a announcement) (r receipt, err error) {
	conn, err := m.dialNode(ctx, addr, name, announceProtocol)
	if err != nil {
		return r, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_ = conn.SetDeadline(time.Now().Add(announceTimeout)) // fails only if conn is closed
	if err := json.NewEncoder(conn).Encode(a); err != nil {
		return r, err
	}
	if err := json.NewDecoder(io.LimitReader(conn, maxAnnouncement)).Decode(&r); err != nil {
		return r, fmt.Errorf("read the receipt: %w", err)
	}
	return r, nil
}

// queueAnnouncement takes ownership of conn. It does not block.
func (m *membership) queueAnnouncement(conn net.Conn, nodeID string) {
	select {
	case m.incoming <- incoming{conn, nodeID}:
	default:
		_ = conn.Close() // the sender repeats
	}
}

// receiveAnnouncements handles queued announcements until ctx is done.
func (m *membership) receiveAnnouncements(ctx context.Context) {
	var handlers errgroup.Group
	handlers.SetLimit(maxAnnouncing)
	defer func() { _ = handlers.Wait() }() // handlers return no errors
	for {
		select {
		case in := <-m.incoming:
			handlers.Go(func() error {
				panics.Run(ctx, "handle an announcement", "", func(ctx context.Context) { m.handleAnnouncement(ctx, in) })
				return nil
			})
		case <-ctx.Done():
			return
		}
	}
}

func (m *membership) handleAnnouncement(ctx context.Context, in incoming) {
	defer in.conn.Close()
	defer context.AfterFunc(ctx, func() { _ = in.conn.Close() })()
	_ = in.conn.SetDeadline(time.Now().Add(announceTimeout)) // fails only if the connection is closed
	var a announcement
	if json.NewDecoder(io.LimitReader(in.conn, maxAnnouncement)).Decode(&a) != nil {
		return
	}
	if a.Clone {
		m.onClone(in.nodeID, hostOf(in.conn.RemoteAddr().String()))
	}
	if _, isManager := m.managerAddresses()[in.nodeID]; isManager {
		m.adoptAddresses(ctx, a.Managers)
	} else if a.Requested {
		m.adoptManager(ctx, in.nodeID, a.Managers)
	}
	_ = json.NewEncoder(in.conn).Encode(receipt{Instance: m.node.instance}) // the sender repeats
}

// managerAddresses returns the addresses at which this node looks for the managers, by node ID.
func (m *membership) managerAddresses() map[string]string {
	if own := m.ownManager(); own != nil {
		return own.Addresses()
	}
	all := map[string]string{}
	for _, p := range m.remotes.List() {
		all[p.GetNodeId()] = p.GetAddr()
	}
	return all
}

// adoptAddresses takes over the address of each known manager that answers there, and no longer at the
// known one. So neither an outdated announcement nor a clone can divert this node.
func (m *membership) adoptAddresses(ctx context.Context, managers []peer) {
	known := m.managerAddresses()
	delete(known, m.identity.Subject().NodeID)
	var checks panics.WaitGroup
	defer checks.Wait()
	for _, p := range managers {
		old, ok := known[p.NodeID]
		if !ok || p.NodeID == "" || old == p.Addr {
			continue
		}
		delete(known, p.NodeID)
		checks.Go(func() {
			if m.managerAt(ctx, p.Addr) != p.NodeID || m.managerAt(ctx, old) == p.NodeID {
				return
			}
			m.log.Info("a manager has a new address", "manager", p.NodeID, "before", old, "now", p.Addr)
			m.remotes.Move(&swarmv1.Peer{NodeId: p.NodeID, Addr: p.Addr})
			if own := m.ownManager(); own != nil {
				own.LearnAddress(p.NodeID, p.Addr)
			}
			m.conns.closeIf(func(c managerConn) bool { // they would take long to time out
				server, _ := ca.PeerSubject(*c.state)
				return server.NodeID == p.NodeID
			})
		})
	}
}

// adoptManager makes a worker use a manager that it does not know, such as a restored one. That needs a manager's
// certificate of this swarm, and that no known manager answers.
func (m *membership) adoptManager(ctx context.Context, nodeID string, managers []peer) {
	i := slices.IndexFunc(managers, func(p peer) bool { return p.NodeID == nodeID })
	if i < 0 || m.isManager() || m.managerAt(ctx, managers[i].Addr) != nodeID {
		return
	}
	known := m.remotes.List()
	var answered atomic.Bool
	forEach(len(known), func(i int) {
		if m.managerAt(ctx, known[i].GetAddr()) != "" {
			answered.Store(true)
		}
	})
	if !answered.Load() {
		m.log.Info("skep reconnect has named a new manager", "manager", nodeID, "address", managers[i].Addr)
		m.remotes.Set(append(known, &swarmv1.Peer{NodeId: nodeID, Addr: managers[i].Addr}))
	}
}

// listenWhileLost accepts announcements at the node's listen address while it has lost contact and has no
// Raft log. It is then a worker, or has just been promoted. At other times a worker has no open port.
func (m *membership) listenWhileLost(ctx context.Context) {
	lost := func() bool {
		hasLog := raftlog.Exists(m.node.folder.path(raftFolder))
		m.node.mu.Lock()
		defer m.node.mu.Unlock()
		return m.contactLost && !m.portTaken && !hasLog
	}
	for m.node.waitUntil(ctx, lost) == nil {
		addr := m.currentSettings().Listen
		holds := func() bool { return lost() && m.currentSettings().Listen == addr }
		m.node.runWhile(ctx, holds, func(ctx context.Context) {
			// Most losses of contact end at once, and must not keep the port from a manager.
			if backoff.Sleep(ctx, addressInterval) != nil {
				return
			}
			if !m.port.TryLock() {
				return
			}
			defer m.port.Unlock()
			if err := m.acceptAnnouncements(ctx, addr); ctx.Err() == nil {
				m.log.Debug("cannot listen for managers that have moved; retrying", "err", err)
			}
		})
		if ctx.Err() != nil {
			return
		}
	}
}

// takePort makes listenWhileLost free the listen address for a manager, until release is called.
func (m *membership) takePort() (release func()) {
	setTaken := func(taken bool) {
		m.node.mu.Lock()
		m.portTaken = taken
		m.node.mu.Unlock()
		m.node.changed.Notify()
	}
	setTaken(true)
	m.port.Lock()
	return func() {
		m.port.Unlock()
		setTaken(false)
	}
}

func (m *membership) acceptAnnouncements(ctx context.Context, addr string) error {
	config := m.identity.ServerTLS()
	config.NextProtos = []string{announceProtocol}
	listener, err := tls.Listen("tcp", addr, config)
	if err != nil {
		return err
	}
	defer listener.Close()
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	var handshakes errgroup.Group
	handshakes.SetLimit(maxAnnouncing)
	defer func() { _ = handshakes.Wait() }() // failed handshakes are of no interest
	for {
		accepted, err := listener.Accept()
		if err != nil {
			return err
		}
		handshakes.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
			defer cancel()
			conn := accepted.(*tls.Conn)
			if conn.HandshakeContext(ctx) != nil {
				return conn.Close()
			}
			sender, _ := ca.PeerSubject(conn.ConnectionState())
			if sender.Role != swarmv1.NodeRole_MANAGER {
				return conn.Close()
			}
			m.queueAnnouncement(conn, sender.NodeID)
			return nil
		})
	}
}
