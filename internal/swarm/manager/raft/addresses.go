package raft

import (
	"cmp"
	"context"
	"net"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/raft/transport"
)

// SetAddr announces this member's new address, and returns when the leader has committed it. It is
// not needed at the start: Config.Me has the address then.
func (n *Node) SetAddr(ctx context.Context, addr string) error {
	me := n.cfg.Me.GetRaftId()
	if !n.events.put(func(*core) { n.setOwnAddr(addr) }) {
		return ErrStopped
	}
	return n.await(ctx, func(s *coreStatus) bool {
		known := s.config.members[me].GetAddr()
		return known == advertised(addr, known)
	})
}

// setOwnAddr records and announces this member's address.
func (n *Node) setOwnAddr(addr string) {
	n.ownAddr = addr
	n.announce(n.core.config)
}

// announce announces this member's address. If that has no host, the one in the log is used: only the
// port may be new. Without either, nothing is announced.
func (n *Node) announce(c *configuration) {
	me := n.cfg.Me.GetRaftId()
	addr := advertised(n.ownAddr, c.members[me].GetAddr())
	if !usableAddr(addr) {
		return
	}
	n.addrHints[me] = addr
	n.transport.Announce(addr)
}

// usableAddr reports whether addr has a host that others can connect to.
func usableAddr(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil || host == "" {
		return false
	}
	ip := net.ParseIP(host)
	return ip == nil || !ip.IsUnspecified()
}

// updatePeers passes the members' addresses to the transport. An address that a member has
// announced itself takes precedence over the one in the log, until the log has a new one.
func (n *Node) updatePeers(next *configuration) {
	n.announce(next)
	known := n.status.Load().config
	for id, m := range next.members {
		if old := known.members[id]; old != nil && old.GetAddr() != m.GetAddr() && id != n.cfg.Me.GetRaftId() {
			delete(n.addrHints, id)
		}
		addr := m.GetAddr()
		if hint, ok := n.addrHints[id]; ok {
			addr = hint
		}
		n.transport.AddPeers(transport.Peer{ID: id, Addr: addr})
	}
}

// Addrs returns the addresses in use for all members, by node ID.
func (n *Node) Addrs() map[string]string {
	all := map[string]string{}
	for id, m := range n.status.Load().config.members {
		all[m.GetNodeId()] = cmp.Or(n.transport.Addr(id), m.GetAddr())
	}
	if own := n.transport.Announced(); own != "" {
		all[n.cfg.Me.GetNodeId()] = own
	}
	return all
}

// LearnAddr records the address of another member, as if that had announced it.
func (n *Node) LearnAddr(nodeID, addr string) {
	if m := n.status.Load().config.byNode(nodeID); m != nil {
		n.learnAddr(m.GetRaftId(), addr)
	}
}

// learnAddr records the address that a member sends with its messages.
func (n *Node) learnAddr(id uint64, addr string) {
	if !usableAddr(addr) || n.transport.Addr(id) == addr {
		return
	}
	n.events.put(func(c *core) {
		if !c.config.removed[id] {
			n.addrHints[id] = addr
			n.transport.AddPeers(transport.Peer{ID: id, Addr: addr})
		}
	})
}

// locateTimeout is shorter than a sender's timeout for one message.
const locateTimeout = time.Second

// locate asks another manager for the address of a member whose messages don't include it. A member
// without a log needs it to answer: the addresses that it received when it joined are lost with a
// restart, and then neither of two members could be elected.
func (n *Node) locate(ctx context.Context, id uint64) {
	if n.cfg.Locate == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	addr, err := n.cfg.Locate(ctx, id)
	if err != nil || !usableAddr(addr) {
		n.logger.Debug("cannot resolve the address of a member", "raft.id", id, "addr", addr, "error", err)
		return
	}
	n.events.put(func(c *core) {
		if len(c.config.members) == 0 { // otherwise the log has a newer one
			n.transport.AddPeers(transport.Peer{ID: id, Addr: addr})
		}
	})
}

// proposeAddresses makes the leader commit the addresses that members have announced, one per tick.
func (n *Node) proposeAddresses() {
	c := n.core
	if !c.leading {
		return
	}
	for id, addr := range n.addrHints {
		m := c.config.members[id]
		if m == nil || m.GetAddr() == addr {
			continue
		}
		data, err := encodeConfChange(raftpb.ConfChangeUpdateNode, &swarmv1.RaftMember{RaftId: id, NodeId: m.GetNodeId(), Addr: addr})
		if err != nil {
			continue
		}
		select {
		case n.membersLock <- struct{}{}:
		default:
			return // another change is in progress; retried at the next tick
		}
		c.propose(&proposal{
			entry: &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Data: data}, term: c.term,
			done: func(uint64, error) { <-n.membersLock },
		})
		return
	}
}
