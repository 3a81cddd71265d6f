package manager

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/manager/issuer"
	"github.com/skep/skep/internal/swarm/manager/raft"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/manager/roles"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// raftHandle gives other components access to the raft node, which is created after them. Without a
// node, its methods return an error or nothing.
type raftHandle struct {
	server raft.Server
	node   atomic.Pointer[raft.Node]
}

var (
	_ control.Raft = (*raftHandle)(nil)
	_ roles.Raft   = (*raftHandle)(nil)
	_ rpc.Leader   = (*raftHandle)(nil)
)

// attach sets the node, which is about to run.
func (s *raftHandle) attach(n *raft.Node) {
	s.node.Store(n)
	s.server.Attach(n)
}

func (s *raftHandle) LeaderConn(ctx context.Context) (*grpc.ClientConn, bool, error) {
	n := s.node.Load()
	if n == nil {
		return nil, false, raft.ErrNoLeader
	}
	return n.LeaderConn(ctx)
}

func (s *raftHandle) Barrier(ctx context.Context) error {
	n := s.node.Load()
	if n == nil {
		return raft.ErrStopped
	}
	return n.Barrier(ctx)
}

func (s *raftHandle) Managers() map[string]*swarmv1.ManagerStatus {
	n := s.node.Load()
	if n == nil {
		return nil
	}
	all := map[string]*swarmv1.ManagerStatus{}
	for _, m := range n.Status().Members {
		reachability := swarmv1.RaftMemberStatus_UNREACHABLE
		if m.Reachable {
			reachability = swarmv1.RaftMemberStatus_REACHABLE
		}
		all[m.NodeID] = &swarmv1.ManagerStatus{RaftId: m.RaftID, Addr: m.Addr, Leader: m.Leader, Reachability: reachability}
	}
	return all
}

func (s *raftHandle) CanRemove(raftID uint64) error {
	n := s.node.Load()
	if n == nil {
		return raft.ErrStopped
	}
	return n.CanRemove(raftID)
}

func (s *raftHandle) Remove(ctx context.Context, raftID uint64) error {
	n := s.node.Load()
	if n == nil {
		return raft.ErrStopped
	}
	return n.Remove(ctx, raftID)
}

func (s *raftHandle) Transfer(ctx context.Context) error {
	n := s.node.Load()
	if n == nil {
		return raft.ErrStopped
	}
	return n.Transfer(ctx)
}

// term returns the current term.
func (s *raftHandle) term() uint64 {
	n := s.node.Load()
	if n == nil {
		return 0
	}
	return n.Status().Term
}

// leads reports whether this manager is the leader, and has applied all entries of former ones.
func (s *raftHandle) leads() bool {
	n := s.node.Load()
	return n != nil && n.Leads()
}

// predecessor returns the node ID of the manager that has transferred leadership to this one, or "".
func (s *raftHandle) predecessor() string {
	n := s.node.Load()
	if n == nil {
		return ""
	}
	return n.Status().Predecessor
}

// peers returns the managers that nodes may connect to, all with the same weight.
func (s *raftHandle) peers() []*swarmv1.WeightedPeer {
	n := s.node.Load()
	if n == nil {
		return nil
	}
	var all []*swarmv1.WeightedPeer
	for _, m := range n.Status().Members {
		if m.Addr != "" {
			all = append(all, &swarmv1.WeightedPeer{Peer: &swarmv1.Peer{NodeId: m.NodeID, Addr: m.Addr}, Weight: peerWeight})
		}
	}
	return all
}

// peerWeight is the weight that engines expect for managers.
const peerWeight = 10

// raftMember is a raft node with its log.
type raftMember struct {
	raft *raft.Node
	log  *raftlog.Log
}

// openRaft creates the raft node: from an existing log, as the first member of a new swarm, or by
// joining one. The manager must already serve at its address.
func (m *Manager) openRaft(ctx context.Context, certificates *issuer.Issuer) (*raftMember, error) {
	cfg := raft.Config{
		Store: m.store, Tick: m.cfg.Tick, ElectionTicks: m.cfg.ElectionTicks, Logger: m.log,
		Dial: func(_ context.Context, addr string) (*grpc.ClientConn, error) {
			return rpc.Dial(addr, m.cfg.Identity.ClientTLS(ca.ManagerName))
		},
		Locate: m.locate,
		KnownCertificate: func(ctx context.Context) bool {
			peer := rpc.PeerFrom(ctx)
			return peer != nil && certificates.Knows(peer)
		},
	}
	files := raftlog.Config{Dir: m.cfg.Dir, Keys: m.cfg.Files, Logger: m.log}
	var log *raftlog.Log
	var err error
	switch {
	case raftlog.Exists(m.cfg.Dir):
		log, cfg.State, err = raftlog.Open(files)
		if err == nil {
			cfg.Me = &swarmv1.RaftMember{RaftId: cfg.State.Member.GetRaftId(), NodeId: cfg.State.Member.GetNodeId(), Addr: m.advertised()}
			// The first manager may have stopped before its first entry was written.
			cfg.Found = m.cfg.Founding != nil
		}
	case m.cfg.Founding != nil:
		cfg.Me = &swarmv1.RaftMember{RaftId: rand.Uint64N(1<<63-1) + 1, NodeId: m.cfg.Identity.Subject().NodeID, Addr: m.advertised()}
		cfg.Found = true
		log, err = raftlog.Create(files, cfg.Me)
	default:
		if cfg.Me, cfg.Members, err = m.join(ctx); err == nil {
			log, err = raftlog.Create(files, cfg.Me)
		}
	}
	if err != nil {
		return nil, err
	}
	cfg.Log = log
	n, err := raft.New(cfg)
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	m.raft.attach(n)
	return &raftMember{raft: n, log: log}, nil
}

// locate asks another manager for the address of a raft member.
func (m *Manager) locate(ctx context.Context, raftID uint64) (string, error) {
	conn, done, err := m.cfg.Join(ctx)
	if err != nil {
		return "", err
	}
	answer, err := swarmv1.NewRaftClient(conn).ResolveAddress(ctx, &swarmv1.ResolveAddressRequest{RaftId: raftID})
	done(err == nil)
	return answer.GetAddr(), err
}

// join asks the leader, through any manager, to add this manager. If it was added before and has
// lost its log, the leader may return the same raft ID.
func (m *Manager) join(ctx context.Context) (*swarmv1.RaftMember, []*swarmv1.RaftMember, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	conn, done, err := m.cfg.Join(ctx)
	if err != nil {
		return nil, nil, fmt.Errorf("join the other managers: %w", err)
	}
	err = checkManagers(ctx, conn)
	if errors.Is(err, ErrManagedByDocker) {
		done(true)
		return nil, nil, err
	}
	var answer *swarmv1.JoinResponse
	if err == nil {
		answer, err = swarmv1.NewRaftMembershipClient(conn).Join(ctx, &swarmv1.JoinRequest{Addr: m.advertised()})
	}
	done(err == nil)
	if err != nil {
		return nil, nil, fmt.Errorf("join the other managers: %w", err)
	}
	me := &swarmv1.RaftMember{RaftId: answer.GetRaftId(), NodeId: m.cfg.Identity.Subject().NodeID, Addr: m.advertised()}
	for _, other := range answer.GetMembers() {
		if other.GetRaftId() == me.GetRaftId() {
			me.Addr = other.GetAddr() // the address as seen by the leader
		}
	}
	return me, answer.GetMembers(), nil
}

// checkManagers returns ErrManagedByDocker if the managers to join are Docker Engines, unless skep is
// taking over. They would accept this manager, but engines' networks and some stored objects are not
// compatible.
func checkManagers(ctx context.Context, conn *grpc.ClientConn) error {
	_, err := skepv1.NewRaftTransportClient(conn).Hello(ctx, &skepv1.HelloRequest{})
	if status.Code(err) != codes.Unimplemented {
		return err
	}
	found, err := swarmv1.NewControlClient(conn).ListClusters(ctx, &swarmv1.ListClustersRequest{})
	if err != nil {
		return err
	}
	for _, c := range found.GetClusters() {
		if extension.InTakeover(c) {
			return nil
		}
	}
	return ErrManagedByDocker
}
