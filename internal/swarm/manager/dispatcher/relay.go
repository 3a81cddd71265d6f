package dispatcher

import (
	"cmp"
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

const (
	// relayInterval is the least time between two batches of one manager.
	relayInterval = 25 * time.Millisecond
	// A batch has at most maxRelayed heartbeats, with session IDs of at most maxSessionID bytes.
	maxRelayed   = 10_000
	maxSessionID = 64
)

var errNotRelayed = status.Error(codes.Unavailable, "the leader has not accepted this heartbeat: call Dispatcher.Heartbeat")

// Exchange answers the heartbeats of a node, on any manager. A message on a stream costs a fraction of
// a call.
func (d *Dispatcher) Exchange(stream grpc.BidiStreamingServer[skepv1.ExchangeRequest, skepv1.ExchangeResponse]) error {
	for {
		request, err := stream.Recv()
		if err != nil {
			return err
		}
		period, err := d.heartbeatAtLeader(stream.Context(), request.GetSessionId())
		if err != nil {
			return err
		}
		d.previous.recordAnswer(time.Now(), period) // in case this manager becomes the leader
		response := &skepv1.ExchangeResponse{PeriodNanoseconds: int64(jitter(period)), Nodes: uint32(d.cfg.Store.View().Nodes.Len())}
		if err := stream.Send(response); err != nil {
			return err
		}
	}
}

func (d *Dispatcher) heartbeatAtLeader(ctx context.Context, sessionID string) (period time.Duration, err error) {
	if d.cfg.Leader != nil {
		conn, self, err := d.cfg.Leader.LeaderConn(ctx)
		if err != nil {
			return 0, rpc.ErrNoLeader
		}
		if !self {
			return d.relay.heartbeat(ctx, conn, sessionID)
		}
	}
	return d.heartbeat(ctx, sessionID)
}

// relay passes the heartbeats that a follower receives to the leader, many in one call. The zero value
// is ready for use.
type relay struct {
	mu   sync.Mutex  // guards the fields below
	next *relayBatch // takes further heartbeats; nil if none waits
	sent time.Time   // when the last batch was sent
}

// relayBatch is sent by the handler of its first heartbeat.
type relayBatch struct {
	due      time.Time
	request  skepv1.RecordRequest
	response *skepv1.RecordResponse // set before done is closed, like err
	err      error
	done     chan struct{}
}

// heartbeat returns once the leader has recorded the caller's heartbeat. The error has the code
// Unimplemented if the leader is Docker's.
func (r *relay) heartbeat(ctx context.Context, leader grpc.ClientConnInterface, sessionID string) (period time.Duration, err error) {
	if len(sessionID) > maxSessionID {
		return 0, errWrongID
	}
	b, index := r.add(&skepv1.Heartbeat{NodeId: rpc.CallerFrom(ctx).NodeID, SessionId: sessionID})
	if b == nil {
		return 0, errNotRelayed
	}
	if index == 0 {
		r.send(ctx, leader, b)
	}
	select {
	case <-b.done:
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	if accepted := b.response.GetAccepted(); index >= len(accepted) || !accepted[index] {
		return 0, cmp.Or(b.err, errNotRelayed)
	}
	return time.Duration(b.response.GetPeriodNanoseconds()), nil
}

// add returns the batch of h and its index there, or nil if the batch is full.
func (r *relay) add(h *skepv1.Heartbeat) (*relayBatch, int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next == nil {
		r.next = &relayBatch{due: r.sent.Add(relayInterval), done: make(chan struct{})}
	}
	index := len(r.next.request.Heartbeats)
	if index == maxRelayed {
		return nil, 0
	}
	r.next.request.Heartbeats = append(r.next.request.Heartbeats, h)
	return r.next, index
}

func (r *relay) send(ctx context.Context, leader grpc.ClientConnInterface, b *relayBatch) {
	defer close(b.done)
	_ = backoff.Sleep(ctx, time.Until(b.due)) // if ctx is done, Record fails
	r.mu.Lock()
	r.next, r.sent = nil, time.Now()
	r.mu.Unlock()
	b.response, b.err = skepv1.NewHeartbeatsClient(leader).Record(ctx, &b.request)
}

// Record records the heartbeats that another manager has received.
func (d *Dispatcher) Record(ctx context.Context, request *skepv1.RecordRequest) (*skepv1.RecordResponse, error) {
	r, err := d.currentLeader(ctx)
	if err != nil {
		return nil, err
	}
	now, period := time.Now(), r.period()
	response := &skepv1.RecordResponse{PeriodNanoseconds: int64(period)}
	for _, h := range request.GetHeartbeats() {
		_, err := r.sessions.heartbeat(h.GetNodeId(), h.GetSessionId(), now, period)
		response.Accepted = append(response.Accepted, err == nil)
	}
	return response, nil
}
