package raft

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"github.com/containerd/errdefs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
)

// probeTimeout is how long a joining manager may take to respond at its advertised address.
const probeTimeout = 5 * time.Second

// errDockerManager is returned to managers that only implement SwarmKit's protocol, unless a takeover
// is open.
var errDockerManager error = &kindError{"this swarm is managed by skep, and an engine's own swarm mode cannot be one of its managers: " +
	"run `skep socket on` on that machine, and join again; " +
	"`skep takeover` can give the whole swarm back to Docker", errdefs.ErrFailedPrecondition}

// errWorker is returned to demoted nodes that try to join as managers.
var errWorker error = &kindError{"this node is a worker: promote it first (docker node promote)", errdefs.ErrPermissionDenied}

// Join adds a manager, which must already serve at addr. Only the leader can do this.
//
// A member that joins again has no log: it never received the response, or has lost its disk. It
// may have voted, and acknowledged entries that it no longer has, so it gets a new raft ID. In a
// cluster of two, neither member can be replaced without the other's vote, so it keeps its raft ID.
func (n *Node) Join(ctx context.Context, nodeID, addr string) (*swarmv1.JoinResponse, error) {
	if nodeID == "" || !usableAddr(addr) {
		return nil, &kindError{fmt.Sprintf("a joining manager needs a node ID and an address that other managers can reach, not %q", addr), errdefs.ErrInvalidArgument}
	}
	if err := n.lockMembers(ctx); err != nil {
		return nil, err
	}
	defer n.unlockMembers()
	s := n.status.Load()
	if !s.leading {
		return nil, ErrNotLeader
	}
	if node := n.cfg.Store.View().Nodes.Get(nodeID); node != nil && node.GetSpec().GetDesiredRole() != swarmv1.NodeRole_MANAGER {
		return nil, errWorker // it still has its manager certificate
	}
	kind, m := raftpb.ConfChangeAddNode, &swarmv1.RaftMember{RaftId: s.config.unusedID(), NodeId: nodeID, Addr: addr}
	known := s.config.byNode(nodeID)
	if known != nil && len(s.config.members) == 2 {
		if known.GetAddr() == addr {
			return &swarmv1.JoinResponse{RaftId: known.GetRaftId(), Members: s.config.sorted()}, nil
		}
		kind, m.RaftId = raftpb.ConfChangeUpdateNode, known.GetRaftId()
	}
	if err := n.probe(ctx, m, s.config); err != nil {
		return nil, err
	}
	if known != nil && known.GetRaftId() != m.GetRaftId() {
		if err := n.checkRemove(ctx, known.GetRaftId()); err != nil {
			return nil, err
		}
		if err := n.change(ctx, raftpb.ConfChangeRemoveNode, known); err != nil {
			return nil, err
		}
	}
	if err := n.change(ctx, kind, m); err != nil {
		return nil, err
	}
	return &swarmv1.JoinResponse{RaftId: m.GetRaftId(), Members: n.status.Load().config.sorted()}, nil
}

// probe checks that a manager is reachable and compatible, before it counts for the quorum.
func (n *Node) probe(ctx context.Context, m *swarmv1.RaftMember, known *configuration) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := n.cfg.Dial(ctx, m.GetAddr())
	if err != nil {
		return unreachable(m, err)
	}
	defer conn.Close()
	health, err := swarmv1.NewHealthClient(conn).Check(ctx, &swarmv1.HealthCheckRequest{Service: "Raft"}, grpc.WaitForReady(true))
	if err != nil {
		return unreachable(m, err)
	}
	if health.GetStatus() != swarmv1.HealthCheckResponse_SERVING {
		return unreachable(m, errors.New("it is not ready"))
	}
	hello, err := skepv1.NewRaftTransportClient(conn).Hello(ctx, &skepv1.HelloRequest{})
	switch {
	case status.Code(err) == codes.Unimplemented && n.cfg.Store.View().InTakeover():
		return nil
	case status.Code(err) == codes.Unimplemented:
		return errDockerManager
	case err != nil:
		return unreachable(m, err)
	}
	if other := known.members[hello.GetRaftId()]; other != nil && other.GetNodeId() != m.GetNodeId() {
		return &kindError{fmt.Sprintf("%s is the address of manager %s, not of the joining one: check its advertised address", m.GetAddr(), other.GetNodeId()), errdefs.ErrFailedPrecondition}
	}
	return nil
}

func unreachable(m *swarmv1.RaftMember, err error) error {
	return &kindError{fmt.Sprintf("the leader cannot reach the new manager at %s: check its advertised address and firewalls: %v", m.GetAddr(), err), errdefs.ErrUnavailable}
}

// CanRemove returns an error if the swarm would lose its quorum without a member: more than half of
// the others must be active. Only the leader can answer; a new leader waits up to an election
// timeout to hear from the others.
func (n *Node) CanRemove(raftID uint64) error { return n.checkRemove(context.Background(), raftID) }

func (s *coreStatus) canRemove(raftID uint64) error {
	switch {
	case !s.leading:
		return ErrNotLeader
	case s.config.members[raftID] == nil:
		return ErrNoMember
	case len(s.config.members) == 1:
		return ErrLastMember
	}
	left := 0
	for id := range s.config.members {
		if id != raftID && s.active[id] && !s.failed[id] {
			left++
		}
	}
	if left < (len(s.config.members)-1)/2+1 {
		return ErrWouldLoseQuorum
	}
	return nil
}

// Remove removes a member permanently. A leader that removes itself first transfers leadership, and
// asks the new leader to remove it.
func (n *Node) Remove(ctx context.Context, raftID uint64) error {
	err := n.remove(ctx, raftID)
	if n.status.Load().config.removed[raftID] {
		return nil // possibly by a concurrent request
	}
	return err
}

func (n *Node) remove(ctx context.Context, raftID uint64) error {
	if err := n.checkRemove(ctx, raftID); err != nil {
		return err
	}
	if raftID == n.cfg.Me.GetRaftId() {
		if err := n.Transfer(ctx); err != nil {
			return err
		}
		return n.leave(ctx)
	}
	if err := n.lockMembers(ctx); err != nil {
		return err
	}
	defer n.unlockMembers()
	if err := n.checkRemove(ctx, raftID); err != nil { // others may have been removed meanwhile
		return err
	}
	return n.change(ctx, raftpb.ConfChangeRemoveNode, &swarmv1.RaftMember{RaftId: raftID})
}

func (n *Node) checkRemove(ctx context.Context, raftID uint64) error {
	var err error
	waited := n.await(ctx, func(s *coreStatus) bool {
		err = s.canRemove(raftID)
		return !errors.Is(err, ErrWouldLoseQuorum) || !s.newLeader
	})
	return errors.Join(waited, err)
}

// leave asks the current leader to remove this member.
func (n *Node) leave(ctx context.Context) error {
	me := &swarmv1.RaftMember{RaftId: n.cfg.Me.GetRaftId()}
	for {
		conn, self, err := n.LeaderConn(ctx)
		switch {
		case n.status.Load().config.removed[me.GetRaftId()]:
			return nil
		case self:
			return ErrUnsettled // leadership has returned to this member
		case err == nil:
			if _, err = swarmv1.NewRaftMembershipClient(conn).Leave(ctx, &swarmv1.LeaveRequest{Node: me}); err == nil {
				return nil
			}
		}
		if errors.Is(err, ErrStopped) {
			return err
		}
		// A new leader first applies all committed entries, and rejects requests until then.
		if backoff.Sleep(ctx, n.cfg.Tick) != nil {
			return fmt.Errorf("ask the new leader to remove this manager: %w", err)
		}
	}
}

// Transfer transfers leadership to another member, and returns when that member leads.
func (n *Node) Transfer(ctx context.Context) error {
	me := n.cfg.Me.GetRaftId()
	for {
		if !n.status.Load().leading {
			return ErrNotLeader
		}
		to := make(chan uint64, 1)
		if !n.events.put(func(c *core) { to <- c.transferLeadership() }) {
			return ErrStopped
		}
		select {
		case id := <-to:
			if id == 0 {
				return ErrNoSuccessor
			}
		case <-ctx.Done():
			return ctx.Err()
		}
		// Raft gives up a transfer after an election timeout. Then choose a target again.
		attempt, cancel := context.WithTimeout(ctx, time.Duration(2*n.cfg.ElectionTicks)*n.cfg.Tick)
		err := n.await(attempt, func(s *coreStatus) bool { return s.leader != 0 && s.leader != me })
		cancel()
		if err == nil || ctx.Err() != nil || errors.Is(err, ErrStopped) {
			return err
		}
	}
}

// change appends a change of members to the log and waits until it is applied.
func (n *Node) change(ctx context.Context, kind raftpb.ConfChangeType, m *swarmv1.RaftMember) error {
	data, err := encodeConfChange(kind, m)
	if err != nil {
		return err
	}
	answer := make(chan error, 1)
	p := &proposal{
		entry: &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Data: data},
		done:  func(_ uint64, err error) { answer <- err },
	}
	ok := n.events.put(func(c *core) {
		p.term = c.term
		c.propose(p)
	})
	if !ok {
		return ErrStopped
	}
	select {
	case err = <-answer:
	case <-ctx.Done():
		return fmt.Errorf("wait for a majority of the managers to commit the change: %w", ctx.Err())
	}
	if err != nil {
		return ErrUnsettled
	}
	// The status is published shortly after the entry was applied.
	return n.await(ctx, func(s *coreStatus) bool {
		return s.config.removed[m.GetRaftId()] || kind != raftpb.ConfChangeRemoveNode && s.config.members[m.GetRaftId()].GetAddr() == m.GetAddr()
	})
}

// lockMembers serializes changes of the members: raft accepts only one at a time.
func (n *Node) lockMembers(ctx context.Context) error {
	select {
	case n.membersLock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for another change of the swarm's managers: %w", ctx.Err())
	}
}

func (n *Node) unlockMembers() { <-n.membersLock }

// unusedID returns a random raft ID. It needs no reservation: an unused one is simply lost.
func (c *configuration) unusedID() uint64 {
	for {
		id := rand.Uint64N(1<<63-1) + 1
		if c.members[id] == nil && !c.removed[id] {
			return id
		}
	}
}

// advertised returns addr, with the host of seen, the caller's remote address, if addr has none.
func advertised(addr, seen string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	if ip := net.ParseIP(host); host != "" && (ip == nil || !ip.IsUnspecified()) {
		return addr
	}
	from, _, err := net.SplitHostPort(seen)
	if err != nil {
		return addr
	}
	return net.JoinHostPort(from, port)
}
