package node

import (
	"context"
	"net"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
)

const (
	// sessionTimeout is how long this node waits until the leader sends it its own new address. The
	// leader looks for changed addresses every second.
	sessionTimeout = 3 * time.Second
	// slowNodes is how much later other nodes may receive the same message.
	slowNodes = 500 * time.Millisecond
	// temporaryListenTime covers several attempts of a Docker Engine, which pauses for up to 8 s between them.
	temporaryListenTime = time.Minute
)

// Listen moves this node's manager to another address while it runs, and saves it for the next
// start. If advertise is empty, the advertised host stays and the port is that of listen. Connections
// and requests in progress are not interrupted. After an error, nothing has changed.
func (n *Node) Listen(ctx context.Context, listen, advertise string) error {
	end, err := n.begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	if _, err := n.managerConn(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.runCtx, cancel)()
	return n.membership().moveManager(ctx, listen, advertise)
}

// ListenTemporarily makes this node's manager also listen at another address for a minute, for nodes that
// had no session when it moved from there. The address is neither advertised nor saved.
func (n *Node) ListenTemporarily(ctx context.Context, listen string) error {
	end, err := n.begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	if _, err := n.managerConn(); err != nil {
		return err
	}
	addr, err := listenAddress(listen, n.ifaces)
	if err != nil {
		return err
	}
	m := n.membership()
	n.mu.Lock()
	it := m.manager
	n.mu.Unlock()
	if it == nil {
		return ErrNotReady
	}
	return it.ListenTemporarily(addr, temporaryListenTime)
}

func (m *membership) moveManager(ctx context.Context, listen, advertise string) error {
	m.node.mu.Lock()
	it, now := m.manager, *m.settings
	m.node.mu.Unlock()
	if it == nil {
		return ErrNotReady
	}
	seen := it.Members()[m.identity.Subject().NodeID].GetAddr()
	if err := now.move(listen, advertise, seen, m.node.ifaces); err != nil {
		return err
	}
	now.ReplacedListen, now.ReplacedAdvertise = m.node.cfg.Listen, m.node.cfg.Advertise
	return it.Move(ctx, now.Listen, now.Advertise, func(ctx context.Context) error {
		if err := m.node.folder.saveSettings(&now); err != nil {
			return err
		}
		m.setSettings(&now)
		m.awaitOwnAddress(ctx, now.Advertise)
		return nil
	})
}

// move sets the addresses for [Node.Listen]. seen is the address at which the other managers see
// this one, for a manager that advertises no host.
func (s *settings) move(listen, advertise, seen string, all ifaces) (err error) {
	if listen == "" {
		return invalid("ListenAddr is missing: set it to the address where this manager is to listen, such as 0.0.0.0:%s", DefaultPort)
	}
	if s.Listen, err = listenAddress(listen, all); err != nil {
		return err
	}
	if advertise != "" {
		s.Advertise, err = advertiseAddress(advertise, s.Listen, all)
		s.Local, s.Follows = hostOf(s.Advertise), false
		return err
	}
	host := hostOf(s.Advertise)
	if isUnspecified(host) {
		if host = hostOf(seen); isUnspecified(host) {
			return invalid("the other managers' address for this one is not known: set AdvertiseAddr, too")
		}
		s.Local, s.Follows = host, isLocalAddress(host, all)
	}
	_, port, err := net.SplitHostPort(s.Listen)
	s.Advertise = net.JoinHostPort(host, port)
	return err
}

// awaitOwnAddress blocks until the swarm's nodes have received the new address of this manager.
// Until then they connect to the old one.
func (m *membership) awaitOwnAddress(ctx context.Context, addr string) {
	limited, cancel := context.WithTimeout(ctx, sessionTimeout)
	defer cancel()
	own := m.identity.Subject().NodeID
	for {
		changed := m.remotes.Changed()
		if slices.ContainsFunc(m.remotes.List(), func(p *swarmv1.Peer) bool { return p.GetNodeId() == own && p.GetAddr() == addr }) {
			_ = backoff.Sleep(ctx, slowNodes)
			return
		}
		select {
		case <-changed:
		case <-limited.Done():
			return
		}
	}
}
