package manager

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/swarm/manager/raft"
)

const (
	// announceTimeout is how long the managers may take to commit a new address. It is longer than an
	// election.
	announceTimeout = 10 * time.Second
	// withdrawTimeout is the same for the old address after a failure.
	withdrawTimeout = 5 * time.Second
)

var errStarting = errdefs.ErrUnavailable.WithMessage("this manager is starting: try again in a moment")

// Move makes a running manager serve at another address. listen and advertise are like those in
// [Config], but advertise must have a host. Connections to the old address are kept.
//
// The manager serves at both addresses until the managers have committed the new one and confirm has
// returned. If either fails, it stays at the old address. Calls must not overlap.
func (m *Manager) Move(ctx context.Context, listen, advertise string, confirm func(context.Context) error) error {
	servers, node := m.servers.Load(), m.raft.node.Load()
	if servers == nil || node == nil {
		return errStarting
	}
	old := m.raft.Managers()[m.cfg.Identity.Subject().NodeID].GetAddr()
	servers.closeTemporary() // it may have the port
	next, err := servers.listenAlso(listen)
	if err != nil {
		return err
	}
	if err = announce(ctx, node, advertise); err == nil {
		err = confirm(ctx)
	}
	if err != nil {
		m.withdraw(ctx, node, old)
		if next != nil {
			next.Close()
		}
		return err
	}
	if next != nil {
		servers.replaceListener(next, listen)
	}
	m.log.Info("manager has moved to another address", "listen", listen, "advertise", advertise, "before", old)
	return nil
}

// ListenTemporarily makes a running manager also serve at addr, without advertising it. Nodes that know only
// that address receive the current ones there. It stops listening after duration, or with the next [Manager.Move],
// and keeps the connections. A call replaces the previous one. Calls must not overlap, also not with Move.
func (m *Manager) ListenTemporarily(addr string, duration time.Duration) error {
	servers := m.servers.Load()
	if servers == nil {
		return errStarting
	}
	servers.mu.Lock()
	previous := servers.temporary
	servers.mu.Unlock()
	if previous != nil && previous.addr == addr && previous.expiry.Stop() {
		previous.expiry.Reset(duration)
		return nil
	}
	servers.closeTemporary()
	l, err := servers.listenAlso(addr)
	if l == nil {
		return err
	}
	expiry := time.AfterFunc(duration, func() { _ = l.Close() })
	servers.mu.Lock()
	defer servers.mu.Unlock()
	servers.temporary = &temporaryListener{Listener: l, addr: addr, expiry: expiry}
	return nil
}

// temporaryListener is closed by its timer.
type temporaryListener struct {
	net.Listener
	addr   string // as requested
	expiry *time.Timer
}

// closeTemporary closes the temporary listener, if there is one.
func (d *servers) closeTemporary() {
	d.mu.Lock()
	l := d.temporary
	d.temporary = nil
	d.mu.Unlock()
	if l != nil {
		l.expiry.Stop()
		_ = l.Close()
	}
}

// listenAlso serves nodes at a second address. It returns nil if that is the present one.
func (d *servers) listenAlso(addr string) (net.Listener, error) {
	d.mu.Lock()
	present := d.listen
	d.mu.Unlock()
	if addr == present {
		return nil, nil
	}
	l, err := listenTCP(addr)
	switch {
	case errors.Is(err, syscall.EADDRINUSE) && portOf(addr) == portOf(present):
		return nil, errdefs.ErrConflict.WithMessage(fmt.Sprintf("this manager listens at %s, and cannot listen at %s at the same time: choose another port", present, addr))
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, errdefs.ErrConflict.WithMessage(fmt.Sprintf("another program uses the address %s: stop it, or choose another port", addr))
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return nil, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("this machine does not have the address %s", addr))
	case err != nil:
		return nil, fmt.Errorf("listen for nodes: %w", err)
	}
	d.serve(d.remote, l)
	return l, nil
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}

// replaceListener closes the present listener for nodes. Its port is free when it returns.
func (d *servers) replaceListener(next net.Listener, addr string) {
	d.mu.Lock()
	old := d.nodes
	d.nodes, d.listen = next, addr
	d.mu.Unlock()
	old.Close()
}

// announce returns when the managers have committed this manager's new address.
func announce(ctx context.Context, n *raft.Node, addr string) error {
	limited, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	err := n.SetAddr(limited, addr)
	if err != nil && ctx.Err() == nil && limited.Err() != nil {
		return errdefs.ErrUnavailable.WithMessage(fmt.Sprintf("the swarm's leader has not accepted the address %s within %s, so this manager keeps its old one: "+
			"check that the other managers can reach the new one, and that the leader runs skep", addr, announceTimeout))
	}
	return err
}

// withdraw announces the old address again. Other managers may use the new one already.
func (m *Manager) withdraw(ctx context.Context, n *raft.Node, old string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer cancel()
	if err := n.SetAddr(ctx, old); err != nil {
		m.log.Warn("the managers have not confirmed the old address of this one yet", "address", old, "err", err)
	}
}

// Addresses returns the addresses of the managers by node ID, including those that are not committed yet.
func (m *Manager) Addresses() map[string]string {
	if n := m.raft.node.Load(); n != nil {
		return n.Addrs()
	}
	return nil
}

// LearnAddress makes this manager look for another one at addr. The caller has checked that it is there.
func (m *Manager) LearnAddress(nodeID, addr string) {
	if n := m.raft.node.Load(); n != nil {
		n.LearnAddr(nodeID, addr)
	}
}
