package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"sync"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/manager/autoscaler"
	"github.com/skep/skep/internal/swarm/manager/nodeinfo"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc/remotes"
	"github.com/skep/skep/internal/swarm/transport/rpc/tlsbatch"
	"github.com/skep/skep/internal/swarm/transport/rpc/tunnel"
)

// The values of EngineAPI.Access.
const (
	FullEngineAccess = "full"
	ReadEngineAccess = "read"
	NoEngineAccess   = "none"
)

// EngineAPI is the access that managers have to this node's engine.
type EngineAPI struct {
	// Access is full, read or none. Other nodes see it.
	Access string
	// MovesVolumes is set if managers can copy volumes from and to this node.
	MovesVolumes bool
	// Serve serves connections from managers until ctx is done; see [tunnel.Conn]. It is nil without
	// access.
	Serve func(ctx context.Context, managers net.Listener)
}

// Engines gives this node's manager access to the engines of all nodes.
type Engines interface {
	// Reservations reports the resources used by containers outside of services.
	Reservations() scheduler.Others
	// CopyImage copies an image to a node; see [manager.BringFunc].
	CopyImage(ctx context.Context, nodeID, image string, ids []string) (*skepv1.BringResponse, error)
	// Usage returns the CPU and memory that a task's container uses.
	Usage(context.Context, *swarmv1.Task) (autoscaler.Usage, error)
	// Volumes reads and copies the volumes of nodes.
	Volumes() localvolume.Engines
}

// serveEngine makes this node's engine reachable for the swarm's managers until ctx is done.
func (m *membership) serveEngine(ctx context.Context) {
	serve := m.node.components.EngineAPI.Serve
	if serve == nil {
		return
	}
	listener := tunnel.NewListener(tunnel.ListenerConfig{Managers: m.otherManagers, Dial: m.dialManager, Logger: m.log})
	var serving sync.WaitGroup
	serving.Go(func() { serve(ctx, listener) })
	listener.Run(ctx)
	_ = listener.Close() // always returns nil
	serving.Wait()
}

// otherManagers returns the managers known from sessions, without this node's own, which needs no
// tunnel. A tunnel is kept when its manager moves to another address.
func (m *membership) otherManagers() ([]tunnel.Manager, <-chan struct{}) {
	changed := m.remotes.Changed()
	own := m.identity.Subject().NodeID
	var all []tunnel.Manager
	for _, p := range m.remotes.List() {
		if p.GetNodeId() != "" && p.GetNodeId() != own {
			all = append(all, tunnel.Manager{NodeID: p.GetNodeId()})
		}
	}
	return all, changed
}

// dialManager connects to the given manager and verifies its node ID.
func (m *membership) dialManager(ctx context.Context, to tunnel.Manager) (net.Conn, error) {
	known := m.remotes.List()
	i := slices.IndexFunc(known, func(p *swarmv1.Peer) bool { return p.GetNodeId() == to.NodeID })
	if i < 0 {
		return nil, remotes.ErrNone
	}
	addr := known[i].GetAddr()
	config := m.identity.ClientTLS(ca.ManagerName)
	config.NextProtos = []string{tunnel.Protocol}
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	watched := m.conns.watch(config)
	m.conns.add(watched, raw)
	conn := &tunnelConn{Conn: tlsbatch.New(tls.Client, raw, config), release: func() { m.conns.remove(watched) }}
	if err := conn.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	state := conn.ConnectionState()
	if peer, _ := ca.PeerSubject(state); peer.NodeID != to.NodeID || state.NegotiatedProtocol != tunnel.Protocol {
		conn.Close()
		return nil, fmt.Errorf("%s is node %s, with protocol %q", addr, peer.NodeID, state.NegotiatedProtocol)
	}
	return conn, nil
}

// tunnelConn calls release when it is closed.
type tunnelConn struct {
	*tlsbatch.Conn
	release func()
}

func (c *tunnelConn) Close() error {
	c.release()
	return c.Conn.Close()
}

// Machine is a node as the managers see it.
type Machine = nodeinfo.Node

// Machines calls update with all nodes of the swarm, and again after each change, until ctx is done
// or this node is no longer a manager. Without a manager it returns at once.
func (n *Node) Machines(ctx context.Context, update func([]Machine)) {
	it := n.runningManager()
	if it == nil {
		return
	}
	running := func() bool { return n.runningManager() == it }
	n.runWhile(ctx, running, func(ctx context.Context) { it.Machines(ctx, update) })
}

// DialEngine connects to the engine of another node. Only managers can.
func (n *Node) DialEngine(ctx context.Context, nodeID string) (net.Conn, error) {
	it := n.runningManager()
	if it == nil {
		if _, err := n.managerConn(); err != nil {
			return nil, err
		}
		return nil, ErrNotReady
	}
	return it.DialEngine(ctx, nodeID)
}

// runningManager returns this node's manager once it serves requests, or nil.
func (n *Node) runningManager() *manager.Manager {
	if m := n.membership(); m != nil {
		return m.ownManager()
	}
	return nil
}

// Store returns the state of the swarm as this node's manager has it, or nil without a manager.
// Callers only read it.
func (n *Node) Store() *store.Store {
	if it := n.runningManager(); it != nil {
		return it.Store()
	}
	return nil
}

// CurrentView is like [Node.CatchUp], and returns the state of the swarm then.
func (n *Node) CurrentView(ctx context.Context) (*store.View, error) {
	it, err := n.servingManager()
	if err != nil {
		return nil, err
	}
	err = it.CatchUp(ctx)
	return it.Store().View(), err
}

// Members returns the managers by their node IDs, as this node's manager sees them, or nil without a manager.
func (n *Node) Members() map[string]*swarmv1.ManagerStatus {
	if it := n.runningManager(); it != nil {
		return it.Members()
	}
	return nil
}

// Leads reports whether this node is the swarm's leader.
func (n *Node) Leads() bool {
	it := n.runningManager()
	return it != nil && it.Leads()
}

// Term returns a context that ends with this node's current term as the swarm's leader, and reports whether there is
// such a term.
func (n *Node) Term() (term context.Context, leads bool) {
	it := n.runningManager()
	if it == nil {
		return nil, false
	}
	return it.Term()
}
