package raft

import (
	"context"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/raft/transport"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// Server implements the gRPC services between managers. It exists before the node: a joining
// manager can create its node only when the leader, after probing this server, has assigned it a
// raft ID.
type Server struct {
	swarmv1.UnimplementedRaftServer
	swarmv1.UnimplementedRaftMembershipServer
	skepv1.UnimplementedRaftTransportServer
	node atomic.Pointer[Node]
}

// Register registers the services with r.
func (s *Server) Register(r grpc.ServiceRegistrar) {
	swarmv1.RegisterRaftServer(r, s)
	swarmv1.RegisterRaftMembershipServer(r, s)
	skepv1.RegisterRaftTransportServer(r, s)
}

// Attach sets the node that serves requests; nil rejects them.
func (s *Server) Attach(n *Node) { s.node.Store(n) }

// Hello identifies a manager of skep, as opposed to Docker's.
func (s *Server) Hello(ctx context.Context, _ *skepv1.HelloRequest) (*skepv1.HelloResponse, error) {
	if n := s.node.Load(); n != nil {
		// This fails only if the call has ended.
		_ = grpc.SetHeader(ctx, metadata.Pairs(transport.InstanceKey, n.transport.Instance()))
		return &skepv1.HelloResponse{RaftId: n.cfg.Me.GetRaftId()}, nil
	}
	return &skepv1.HelloResponse{}, nil
}

// Join adds the calling manager to the cluster.
func (s *Server) Join(ctx context.Context, r *swarmv1.JoinRequest) (*swarmv1.JoinResponse, error) {
	n, err := s.running()
	if err != nil {
		return nil, err
	}
	caller := rpc.CallerFrom(ctx)
	resp, err := n.Join(ctx, caller.NodeID, advertised(r.GetAddr(), caller.Addr))
	return resp, statusOf(err)
}

// Leave removes a member.
func (s *Server) Leave(ctx context.Context, r *swarmv1.LeaveRequest) (*swarmv1.LeaveResponse, error) {
	n, err := s.running()
	if err != nil {
		return nil, err
	}
	if err := n.Remove(ctx, r.GetNode().GetRaftId()); err != nil {
		return nil, statusOf(err)
	}
	return &swarmv1.LeaveResponse{}, nil
}

// ResolveAddress returns the address of a member.
func (s *Server) ResolveAddress(_ context.Context, r *swarmv1.ResolveAddressRequest) (*swarmv1.ResolveAddressResponse, error) {
	n, err := s.running()
	if err != nil {
		return nil, err
	}
	m := n.status.Load().config.members[r.GetRaftId()]
	if m == nil {
		return nil, statusOf(ErrNoMember)
	}
	return &swarmv1.ResolveAddressResponse{Addr: m.GetAddr()}, nil
}

// Messages receives the message stream of another member.
func (s *Server) Messages(stream grpc.BidiStreamingServer[skepv1.MessageBatch, skepv1.MessageAck]) error {
	n, err := s.running()
	if err != nil {
		return err
	}
	return transport.Messages(stream, (*receiver)(n))
}

// Snapshot receives a snapshot from the leader.
func (s *Server) Snapshot(stream grpc.ClientStreamingServer[skepv1.SnapshotPiece, skepv1.SnapshotResponse]) error {
	n, err := s.running()
	if err != nil {
		return err
	}
	return transport.Snapshot(stream, (*receiver)(n))
}

// ProcessRaftMessage receives one message in SwarmKit's oldest form.
func (s *Server) ProcessRaftMessage(ctx context.Context, r *swarmv1.ProcessRaftMessageRequest) (*swarmv1.ProcessRaftMessageResponse, error) {
	n, err := s.running()
	if err != nil {
		return nil, err
	}
	return transport.ProcessRaftMessage(ctx, r, (*receiver)(n))
}

// StreamRaftMessage receives one message in SwarmKit's current form.
func (s *Server) StreamRaftMessage(stream grpc.ClientStreamingServer[swarmv1.StreamRaftMessageRequest, swarmv1.StreamRaftMessageResponse]) error {
	n, err := s.running()
	if err != nil {
		return err
	}
	return transport.StreamRaftMessage(stream, (*receiver)(n))
}

// running returns the node while it runs. A removed one is treated as absent, because it must not
// report other members as removed.
func (s *Server) running() (*Node, error) {
	n := s.node.Load()
	if n == nil || n.status.Load().stopped {
		return nil, statusOf(ErrStopped)
	}
	return n, nil
}

// receiver implements transport.Receiver.
type receiver Node

var _ transport.Receiver = (*receiver)(nil)

func (r *receiver) Admit(ctx context.Context, from, to uint64, addr string) error {
	n := (*Node)(r)
	s := n.status.Load()
	me := n.cfg.Me.GetRaftId()
	if s.stopped || s.config.removed[me] {
		return statusOf(ErrStopped)
	}
	if to != me {
		return status.Errorf(codes.FailedPrecondition, "the message is for member %x, but this is member %x: the address has changed", to, me)
	}
	if s.config.removed[from] {
		return transport.ErrRemoved
	}
	if err := n.checkSender(ctx, s, from); err != nil {
		return err
	}
	if err := n.checkInstance(ctx, from, addr); err != nil {
		return err
	}
	n.learnAddr(from, addr)
	if !usableAddr(addr) && len(s.config.members) == 0 && n.transport.Addr(from) == "" {
		n.locate(ctx, from)
	}
	return nil
}

func (r *receiver) Receive(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgProp || raft.IsLocalMsg(m.GetType()) {
		return
	}
	// If the core falls behind, messages are dropped, which raft tolerates.
	r.events.tryPut(func(c *core) { c.step(m) }, maxEvents)
}

// handler implements transport.Handler.
type handler Node

var _ transport.Handler = (*handler)(nil)

func (h *handler) Unreachable(id uint64) {
	h.events.tryPut(func(c *core) { c.unreachable(id) }, maxEvents)
}

func (h *handler) SnapshotSent(id uint64, ok bool) {
	result := raft.SnapshotFinish
	if !ok {
		result = raft.SnapshotFailure
	}
	h.events.put(func(c *core) { c.raw.ReportSnapshot(id, result) })
}

func (h *handler) Removed(id uint64) {
	h.events.tryPut(func(c *core) { c.addRemovalClaim(id) }, maxEvents)
}
