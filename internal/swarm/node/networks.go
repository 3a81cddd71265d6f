package node

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	"google.golang.org/grpc"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// Networks implements the swarm's overlay networks on this node.
type Networks interface {
	// Follow applies network updates from the managers until ctx is done.
	Follow(ctx context.Context, m NetworkMember)
	// Leave removes all networks after this node has left its swarm.
	Leave()
	// Keys returns the public keys with which other nodes encrypt traffic to this one, in base64:
	// the current one, and the next or previous one, or "".
	Keys() (now, other string)
}

// NetworkMember is this node as a member of the swarm's networks.
type NetworkMember struct {
	NodeID string
	// Address is the IP address that this node's tunnels send from. Behind NAT, peers send to another one.
	Address string
	// Connect connects to a manager. After done(false) the next call tries another one.
	Connect func(context.Context) (conn *grpc.ClientConn, done func(good bool), err error)
	// Each calls f concurrently with a connection to each reachable manager and returns when all
	// calls have ended.
	Each func(context.Context, func(*grpc.ClientConn))
}

func (m *membership) followNetworks(ctx context.Context) {
	if m.node.components.Networks == nil {
		return
	}
	defer func() {
		if m.node.runCtx.Err() == nil { // on a normal stop, containers keep running
			m.node.components.Networks.Leave()
		}
	}()
	for ctx.Err() == nil {
		address := m.tunnelSource()
		unchanged := func() bool {
			now := m.tunnelSource()
			return now == address || now == "" // the tunnels stay while a link is down
		}
		m.node.runWhile(ctx, unchanged, func(ctx context.Context) {
			m.node.components.Networks.Follow(ctx, NetworkMember{
				NodeID: m.identity.Subject().NodeID, Address: address, Connect: m.connect, Each: m.eachManager,
			})
		})
	}
}

// connectTimeout bounds a connection when all managers are called, so that one that is down delays
// nothing.
const connectTimeout = 500 * time.Millisecond

func (m *membership) eachManager(ctx context.Context, do func(*grpc.ClientConn)) {
	var asked panics.WaitGroup
	defer asked.Wait()
	if own := m.ownManager(); own != nil {
		if conn, err := own.Connect(); err == nil {
			asked.Go(func() { defer conn.Close(); do(conn) })
		}
	}
	for _, p := range m.remotes.List() {
		if p.GetNodeId() == m.identity.Subject().NodeID {
			continue
		}
		asked.Go(func() {
			conn, err := rpc.Dial(p.GetAddr(), m.identity.ClientTLS(ca.ManagerName))
			if err != nil {
				return
			}
			defer conn.Close()
			soon, cancel := context.WithTimeout(ctx, connectTimeout)
			defer cancel()
			if rpc.WaitReady(soon, conn) {
				do(conn)
			}
		})
	}
}

// dataPathAddress returns the IP address to which peers send the packets for this node's containers.
func (m *membership) dataPathAddress() string {
	m.node.mu.Lock()
	defer m.node.mu.Unlock()
	return cmp.Or(m.settings.DataPath, m.settings.Local)
}

// tunnelSource returns the IP address that this node's tunnels send from, or "" while it is unknown.
func (m *membership) tunnelSource() string {
	return m.currentSettings().tunnelSource(m.remotes.List(), localAddressFor)
}

// tunnelSource returns the data path address, unless that never was on an interface. It is then a NAT router's, and
// the kernel refuses to send from it. sourceFor returns the local address of the route to a host:port, or "".
func (s *settings) tunnelSource(managers []*swarmv1.Peer, sourceFor func(string) string) string {
	announced := cmp.Or(s.DataPath, s.Local)
	if announced == "" || s.Interfaces[announced] != "" {
		return announced
	}
	if listen := hostOf(s.Listen); announced == s.Local && !isUnspecified(listen) {
		return listen // the router forwards the advertised address to this one
	}
	source := sourceFor(net.JoinHostPort(announced, DefaultPort))
	for _, p := range managers { // for a machine without a default route
		if _, err := netip.ParseAddrPort(p.GetAddr()); err == nil && source == "" { // a name could take long to resolve
			source = sourceFor(p.GetAddr())
		}
	}
	return source
}

// machineSubnets returns the subnets that this machine uses, or none if they are unknown.
func (m *membership) machineSubnets() []netip.Prefix {
	if m.node.components.Subnets == nil {
		return nil
	}
	subnets, err := m.node.components.Subnets()
	if err != nil {
		m.log.Warn("cannot list this machine's subnets; new networks may overlap them", "err", err)
	}
	return subnets
}

// FindNetwork looks up an attachable network on the managers.
func (n *Node) FindNetwork(ctx context.Context, name string) (*swarmv1.Network, error) {
	m := n.membership()
	if m == nil {
		return nil, ErrNoSwarm
	}
	conn, done, err := m.connect(ctx)
	if err != nil {
		return nil, err
	}
	answer, err := skepv1.NewNetworksClient(conn).Find(ctx, &skepv1.FindRequest{Name: name})
	done(err == nil || !errors.Is(err, context.DeadlineExceeded))
	return answer.GetNetwork(), err
}
