package networkdb

import (
	"context"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

const (
	// settleTimeout is the longest time that a stopping task waits for other nodes.
	settleTimeout = 2 * time.Second
	// replyMargin is reserved of the caller's deadline for the response.
	replyMargin = 50 * time.Millisecond
)

// itemVersion is the version in which a task last changed in a network.
type itemVersion struct {
	network string
	version uint64
}

// pendingAck is a version that a node must acknowledge.
type pendingAck struct {
	node string
	itemVersion
}

// Settle blocks until no node that follows here sends new connections to a task. After a timeout,
// it returns the nodes that have not acknowledged that.
func (s *Server) Settle(ctx context.Context, r *skepv1.SettleRequest) (*skepv1.SettleResponse, error) {
	if err := s.ready(ctx); err != nil {
		return nil, err
	}
	node := rpc.CallerFrom(ctx).NodeID
	if node == "" || !s.has(node, r.GetTaskId()) {
		return nil, status.Errorf(codes.PermissionDenied, "node %s has no task %s", node, r.GetTaskId())
	}
	end := time.Now().Add(settleTimeout)
	if deadline, ok := ctx.Deadline(); ok && deadline.Add(-replyMargin).Before(end) {
		end = deadline.Add(-replyMargin)
	}
	waiting, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	debts := s.waitForWithdrawal(waiting, node, r.GetTaskId())
	// The total time is that of the slowest node.
	for _, d := range debts {
		for heard := s.pending(d); heard != nil && waiting.Err() == nil; heard = s.pending(d) {
			select {
			case <-heard:
			case <-waiting.Done():
			}
		}
	}
	if ctx.Err() != nil {
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	return &skepv1.SettleResponse{Silent: s.unacknowledged(debts)}, nil
}

// has reports whether a task is, or was recently, on a node.
func (s *Server) has(node, task string) bool {
	if t := s.cfg.Store.View().Tasks.Get(task); t != nil {
		return t.GetNodeId() == node
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	points, _ := s.state.itemVersions(node, task)
	return len(points) > 0
}

// waitForWithdrawal blocks until the task accepts no new connections, and returns the
// acknowledgments to wait for. If that doesn't happen before ctx ends, the versions can't be
// acknowledged.
func (s *Server) waitForWithdrawal(ctx context.Context, node, task string) []pendingAck {
	for {
		s.mu.Lock()
		points, ready := s.state.itemVersions(node, task)
		changed := s.stateChanged.Next()
		if !ready || ctx.Err() != nil {
			defer s.mu.Unlock()
			return s.pendingAcks(points, ready)
		}
		s.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (s *Server) pendingAcks(points []itemVersion, never bool) []pendingAck {
	var debts []pendingAck
	for _, p := range points {
		n := s.state.network(p.network)
		if never {
			p.version = math.MaxUint64
		}
		s.state.forEachNode(n, func(node string) {
			f := s.followers[node]
			if f == nil {
				return
			}
			debts = append(debts, pendingAck{node, p})
			if !never && f.sent[p.network] < p.version { // a node's call alone hurries no message
				f.skipQueue()
			}
		})
	}
	return debts
}

// pending returns nil if the node has acknowledged the version, no longer needs the network, or
// doesn't follow here any more. Otherwise it returns a channel that is closed when that may have
// changed.
func (s *Server) pending(d pendingAck) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.followers[d.node]
	if f == nil || f.acked[d.network] >= d.version || !s.state.needs(d.node, d.network) {
		return nil
	}
	return f.ackReceived.Next()
}

func (s *Server) unacknowledged(debts []pendingAck) []string {
	var nodes []string
	for _, d := range debts {
		if s.pending(d) != nil {
			nodes = append(nodes, d.node)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// itemVersions returns the versions in which a task of a node last changed in each of its networks,
// and whether it accepts new connections. It also finds tasks that were deleted recently.
func (b *networkState) itemVersions(node, task string) (points []itemVersion, ready bool) {
	look := func(n *network) {
		if n == nil || !allocated(n.object) || n.entries[task] == nil {
			return
		}
		if e := n.entries[task]; e.node == node {
			points = append(points, itemVersion{n.id, e.version})
			ready = ready || e.ready
		}
	}
	if t := b.tasks[task]; t != nil {
		for _, at := range taskEndpoints(t) {
			look(b.networks[at.network])
		}
		return points, ready
	}
	for _, n := range b.networks {
		look(n)
	}
	return points, ready
}
