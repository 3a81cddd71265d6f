package networkdb

import (
	"context"
	"errors"
	"io"
	"maps"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/rpc"
)

const (
	// heartbeatInterval is the longest time between two messages.
	heartbeatInterval = time.Second
	// minInterval is the shortest time between two messages.
	minInterval = 20 * time.Millisecond
	// leaderTimeout is how long a manager may be without a leader before it ends the streams, so
	// that nodes connect to another manager.
	leaderTimeout = 3 * time.Second
)

var errReplaced = status.Error(codes.Aborted, "replaced by a newer stream of this node")

// follower is the stream of one node.
type follower struct {
	node    string
	cancel  context.CancelCauseFunc
	changed wake.Signal // there may be an update

	// Guarded by the server's mutex: the versions sent and acknowledged, by network, and a channel
	// that is closed at the next acknowledgment or when the stream ends.
	sent, acked map[string]uint64
	ackReceived wake.Broadcast
}

// Follow streams the state of a node's networks, until the node disconnects or opens another
// stream.
func (s *Server) Follow(stream grpc.BidiStreamingServer[skepv1.FollowRequest, skepv1.FollowResponse]) error {
	node := rpc.CallerFrom(stream.Context()).NodeID
	if node == "" {
		return status.Error(codes.PermissionDenied, "only nodes follow their networks")
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	if err := s.ready(stream.Context()); err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(stream.Context())
	defer end(nil)
	f := s.register(node, first, end)
	defer s.unregister(f)
	// It returns when this method has returned and gRPC closes the stream.
	go func() { end(s.receiveAcks(f, stream)) }()
	if err := s.sendUpdates(ctx, f, stream); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// register adds a follower, which replaces an older stream of its node.
func (s *Server) register(node string, first *skepv1.FollowRequest, end context.CancelCauseFunc) *follower {
	f := &follower{
		node: node, cancel: end, changed: wake.New(),
		sent: map[string]uint64{}, acked: map[string]uint64{},
	}
	for id, version := range first.GetVersions() {
		if first.GetEpoch() != s.epoch {
			version = 0 // keep the entry, so that the node learns if it no longer needs the network
		}
		f.sent[id] = version
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.followers[node]; old != nil {
		s.log.Debug("a newer stream replaces the stream of a node", "node", node)
		old.cancel(errReplaced)
		old.ackReceived.Notify()
	}
	s.followers[node] = f
	return f
}

func (s *Server) unregister(f *follower) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.followers[f.node] == f {
		delete(s.followers, f.node)
		f.ackReceived.Notify()
	}
}

// receiveAcks records acknowledgments until the stream ends.
func (s *Server) receiveAcks(f *follower, stream grpc.BidiStreamingServer[skepv1.FollowRequest, skepv1.FollowResponse]) error {
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		s.recordAck(f, m.GetVersions())
	}
}

func (s *Server) recordAck(f *follower, versions map[string]uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.followers[f.node] != f {
		return
	}
	maps.Copy(f.acked, versions)
	maps.DeleteFunc(f.acked, func(id string, _ uint64) bool { _, told := f.sent[id]; return !told })
	f.ackReceived.Notify()
}

// sendUpdates sends changes as fast as the node receives them. Without changes, it sends empty
// messages as heartbeats.
func (s *Server) sendUpdates(ctx context.Context, f *follower, stream grpc.BidiStreamingServer[skepv1.FollowRequest, skepv1.FollowResponse]) error {
	messages := s.nextMessages(f)
	messages[0].Epoch = s.epoch
	for hadLeader := time.Now(); ; messages = s.nextMessages(f) {
		for _, m := range messages {
			if err := stream.Send(m); err != nil {
				return err
			}
		}
		if err := s.waitForNext(ctx, f); err != nil {
			return err
		}
		if s.cfg.HasLeader() {
			hadLeader = time.Now()
		} else if time.Since(hadLeader) > leaderTimeout {
			return errNoLeader
		}
	}
}

func (s *Server) nextMessages(f *follower) []*skepv1.FollowResponse {
	s.mu.Lock()
	updates, left := s.state.diff(f.node, f.sent)
	s.mu.Unlock()
	return pack(updates, left, maxMessage)
}

// waitForNext blocks until the next message is due.
func (s *Server) waitForNext(ctx context.Context, f *follower) error {
	soon, late := time.After(minInterval), time.After(heartbeatInterval)
	for due, news := (<-chan time.Time)(nil), f.changed; ; {
		select {
		case <-news:
			due, news = soon, nil
		case <-due:
			return nil
		case <-late:
			return nil
		case <-s.done:
			return errStopped
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
