package networkdb

import (
	"context"
	"errors"
	"io"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

const (
	// heartbeatInterval is the longest time between two messages. For nodes that allow it, the time grows by
	// heartbeatPerNode up to maxHeartbeat: in a large swarm, nodes that give up on a busy manager make it busier.
	heartbeatInterval = time.Second
	heartbeatPerNode  = 5 * time.Millisecond
	maxHeartbeat      = 4 * time.Second
	// messagesPerSecond limits the messages with changes over all streams, after the first messagesAtOnce.
	// When many networks change for long, nodes then get fewer messages, with only the last state of each task.
	messagesPerSecond = 50
	messagesAtOnce    = 500
	// leaderlessHeartbeats is for how many heartbeats a manager may be without a leader before it ends the streams,
	// so that nodes connect to another manager. That is longer than an election, which their handshakes would delay.
	leaderlessHeartbeats = 3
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
	// Also guarded by it: a stopping task waits for the next message, and hurry ends the wait for that.
	awaited bool
	hurry   context.CancelFunc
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
	if !first.GetPatient() || !first.GetCompact() { // it would misread the updates, and does better with its last state
		return status.Error(codes.FailedPrecondition, compat.TooOld("this node").Error())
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
	s.mu.Lock()
	defer s.mu.Unlock()
	f := &follower{
		node: node, cancel: end, changed: wake.New(),
		sent: knownVersions(first, s.epoch), acked: map[string]uint64{},
	}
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
	for epoch, hadLeader := s.epoch, time.Now(); ; epoch = "" {
		heartbeat := s.heartbeat()
		if err := s.sendNext(f, stream, epoch, heartbeat); err != nil {
			return err
		}
		if err := s.waitForNext(ctx, f, heartbeat); err != nil {
			return err
		}
		if s.cfg.HasLeader() {
			hadLeader = time.Now()
		} else if time.Since(hadLeader) > leaderlessHeartbeats*s.heartbeat() {
			return errNoLeader
		}
	}
}

// heartbeat returns the longest time between two messages to a node. It grows with the swarm.
func (s *Server) heartbeat() time.Duration {
	nodes := s.cfg.Store.View().Nodes.Len()
	return min(max(heartbeatInterval, time.Duration(nodes)*heartbeatPerNode), maxHeartbeat)
}

// sendNext sends what has changed, or an empty message. epoch is set only for the first call of a stream.
func (s *Server) sendNext(f *follower, stream grpc.ServerStreamingServer[skepv1.FollowResponse], epoch string, heartbeat time.Duration) error {
	s.mu.Lock()
	unlock := sync.OnceFunc(s.mu.Unlock)
	defer unlock()
	updates, left := s.state.diff(f.node, f.sent, true)
	f.awaited = false
	unlock()
	p := s.packers.Get().(*packer)
	defer s.packers.Put(p)
	for m := range p.pack(updates, left, maxMessage) {
		m.Epoch, epoch = epoch, ""
		if heartbeat > heartbeatInterval {
			m.KeepaliveMs = uint32(heartbeat.Milliseconds())
		}
		if err := stream.Send(m); err != nil {
			return err
		}
	}
	return nil
}

// waitForNext blocks until the next message is due: for a change when it is the stream's turn, or when a stopping
// task waits for it, and otherwise after heartbeat.
func (s *Server) waitForNext(ctx context.Context, f *follower, heartbeat time.Duration) error {
	waiting, hurry := context.WithTimeout(ctx, heartbeat)
	defer hurry()
	s.mu.Lock()
	if f.hurry = hurry; f.awaited {
		hurry()
	}
	s.mu.Unlock()
	select {
	case <-f.changed:
		if s.pace.Wait(waiting) != nil { // the heartbeat comes first
			<-waiting.Done()
		}
	case <-waiting.Done():
	case <-s.done:
		return errStopped
	}
	return context.Cause(ctx)
}

// skipQueue makes the stream send its next message without waiting for its turn. The caller holds the server's mutex.
func (f *follower) skipQueue() {
	if f.awaited = true; f.hurry != nil {
		f.hurry()
	}
}
