package dispatcher

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// writeTimeout limits how long Session waits for the node's status to be committed. Engines give up if
// a session doesn't start within 5 seconds, so it is better to answer before the commit.
const writeTimeout = 4 * time.Second

var (
	errDisconnect = status.Error(codes.Aborted, "node must disconnect: this manager is no longer the leader")
	errNotReady   = status.Error(codes.Unavailable, "this manager has just become the leader: try again")
)

// Session marks a node READY, and streams its node object, the managers, the network keys and the
// root certificate, at first and after each change.
func (d *Dispatcher) Session(request *swarmv1.SessionRequest, stream grpc.ServerStreamingServer[swarmv1.SessionMessage]) error {
	ctx := stream.Context()
	r, err := d.currentLeader(ctx)
	if err != nil {
		return err
	}
	caller := rpc.CallerFrom(ctx)
	node := r.cfg.Store.View().Nodes.Get(caller.NodeID)
	switch {
	case node == nil:
		return errNodeRemoved
	case r.shared.Load() == nil:
		return errNotReady
	}
	if len(request.GetInstance()) > maxSessionID {
		return status.Errorf(codes.InvalidArgument, "the instance has more than %d bytes", maxSessionID)
	}
	if err := r.sessions.admit(caller.NodeID, request.GetInstance(), time.Now(), r.period()); err != nil {
		return err
	}
	if err := r.checkDescription(node, request.GetDescription()); err != nil {
		return err
	}
	ready := nodeUpdate{
		status:      &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY, Addr: r.nodeHost(caller.NodeID, caller.Addr)},
		description: request.GetDescription(),
	}
	r.expectCompanions(caller.NodeID, request)
	var write *batch
	id, signal, err := r.sessions.open(caller.NodeID, request.GetSessionId(), time.Now(), r.period(), func() {
		write = r.nodeWriter.enqueue(caller.NodeID, ready)
	})
	if err != nil {
		return err
	}
	// If the node closes the stream, this may show in any of the calls below.
	defer r.sessions.disconnect(caller.NodeID, signal)
	if err := r.waitCommitted(ctx, write); err != nil {
		return err
	}
	return r.sendUpdates(stream, caller.NodeID, id, signal)
}

// waitCommitted blocks until b is committed, but not longer than writeTimeout.
func (r *leaderState) waitCommitted(ctx context.Context, b *batch) error {
	if b == nil {
		return nil
	}
	late := time.NewTimer(writeTimeout)
	defer late.Stop()
	select {
	case <-b.done:
		if b.err != nil {
			return errDisconnect
		}
	case <-late.C:
	case <-r.done:
		return errDisconnect
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// sendUpdates sends a session message whenever its content has changed, until the session ends.
func (r *leaderState) sendUpdates(stream grpc.ServerStreamingServer[swarmv1.SessionMessage], nodeID, sessionID string, signal *signal) error {
	var sentNode *swarmv1.Node
	var sent *sharedInfo
	for {
		node, shared := r.cfg.Store.View().Nodes.Get(nodeID), r.shared.Load()
		if node == nil {
			r.sessions.remove(nodeID)
			return errNodeRemoved
		}
		if shared != sent || !sameForNode(sentNode, node) {
			err := stream.Send(&swarmv1.SessionMessage{
				SessionId: sessionID, Node: node, Managers: shared.managers, NetworkBootstrapKeys: shared.keys, RootCA: shared.root,
			})
			if err != nil {
				return err
			}
			sent, sentNode = shared, node
		}
		select {
		case <-signal.changed:
		case <-signal.done:
			return signal.err
		case <-r.done:
			return errDisconnect
		case <-stream.Context().Done():
			return stream.Context().Err()
		}
	}
}

// Heartbeat records that a node is alive, and returns the time until its next heartbeat.
func (d *Dispatcher) Heartbeat(ctx context.Context, request *swarmv1.HeartbeatRequest) (*swarmv1.HeartbeatResponse, error) {
	period, err := d.heartbeat(ctx, request.GetSessionId())
	if err != nil {
		return nil, err
	}
	return &swarmv1.HeartbeatResponse{Period: durationpb.New(jitter(period))}, nil
}

func (d *Dispatcher) heartbeat(ctx context.Context, sessionID string) (period time.Duration, err error) {
	r, err := d.currentLeader(ctx)
	if err != nil {
		return 0, err
	}
	period = r.period()
	_, err = r.sessions.heartbeat(rpc.CallerFrom(ctx).NodeID, sessionID, time.Now(), period)
	return period, err
}
