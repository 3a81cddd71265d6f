package raft

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// checkSender returns an error unless the caller of ctx may send messages as the member from.
func (n *Node) checkSender(ctx context.Context, s *coreStatus, from uint64) error {
	caller := rpc.CallerFrom(ctx)
	member := s.config.members[from]
	if member != nil && member.GetNodeId() != caller.NodeID {
		return status.Errorf(codes.PermissionDenied,
			"member %x is node %s, not the calling node %s", from, member.GetNodeId(), caller.NodeID)
	}
	if member == nil && !n.mayBeNewMember(ctx, s, from) {
		return status.Errorf(codes.PermissionDenied, "node %s is not among the managers of the swarm", caller.NodeID)
	}
	if member == nil || s.leaderless {
		n.unverified.add(caller.NodeID, sender{from, string(caller.Certificate)})
	}
	return nil
}

// mayBeNewMember reports whether an entry that this member lacks may have added the caller as the
// member from. Such a sender must be admitted, because it may be the leader.
func (n *Node) mayBeNewMember(ctx context.Context, s *coreStatus, from uint64) bool {
	caller := rpc.CallerFrom(ctx)
	node := n.cfg.Store.View().Nodes.Get(caller.NodeID)
	named := slices.ContainsFunc(n.cfg.Members, func(m *swarmv1.RaftMember) bool {
		return m.GetRaftId() == from && m.GetNodeId() == caller.NodeID
	})
	switch {
	case n.unverified.has(caller.NodeID, sender{s.leader, string(caller.Certificate)}):
		return from == s.leader
	case node.GetSpec().GetDesiredRole() == swarmv1.NodeRole_MANAGER:
		return true
	case named && len(s.config.members) == 0:
		return true
	case s.leaderActive:
		return false // the entry would arrive from the leader
	case len(s.config.members) == 0 && len(n.cfg.Members) > 0:
		return s.leader != 0 || s.leaderless // first wait for the members that Join has named
	}
	// The node is unknown here, or a worker.
	return n.cfg.KnownCertificate == nil || !n.cfg.KnownCertificate(ctx)
}

// MayPredate reports whether this member's state may be too old to judge the certificate of another
// manager, given by its fingerprint: it has no quorum, or it catches up with that manager as its leader.
func (n *Node) MayPredate(nodeID, certificate string) bool {
	s := n.status.Load()
	return s.leaderless || n.unverified.has(nodeID, sender{s.leader, certificate})
}

// sender is a raft ID with the fingerprint of the certificate that has sent messages under it.
type sender struct {
	raftID      uint64
	certificate string
}

// senders are the senders that were admitted when this member's state could not confirm them. If one
// becomes the leader, it stays admitted while this member replays older states.
type senders struct {
	mu     sync.Mutex // guards byNode
	byNode map[string]sender
}

func (s *senders) add(nodeID string, it sender) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byNode == nil {
		s.byNode = map[string]sender{}
	}
	s.byNode[nodeID] = it
}

func (s *senders) has(nodeID string, it sender) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	known, ok := s.byNode[nodeID]
	return ok && known == it
}
