package logbroker

import (
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/rpc"
)

var errReplaced = status.Error(codes.Aborted, "replaced by a newer stream of this node")

// ListenSubscriptions notifies a node when subscriptions to its tasks' logs start and end.
func (b *Broker) ListenSubscriptions(_ *swarmv1.ListenSubscriptionsRequest, stream grpc.ServerStreamingServer[swarmv1.SubscriptionMessage]) error {
	r, err := b.currentLeader(stream.Context())
	if err != nil {
		return err
	}
	nodeID := rpc.CallerFrom(stream.Context()).NodeID
	l := r.listen(nodeID)
	defer r.unlisten(nodeID, l)
	sent := map[string]bool{}
	for {
		for _, m := range r.updates(nodeID, l, sent) {
			if err := stream.Send(m); err != nil {
				return err
			}
		}
		select {
		case <-l.changed:
		case <-l.replaced:
			return errReplaced
		case <-r.done:
			return errStopped
		case <-stream.Context().Done():
			return stream.Context().Err()
		}
	}
}

func (r *leaderState) listen(nodeID string) *listener {
	r.mu.Lock()
	defer r.mu.Unlock()
	if old := r.listeners[nodeID]; old != nil {
		close(old.replaced)
	}
	l := &listener{changed: wake.New(), replaced: make(chan struct{})}
	r.listeners[nodeID] = l
	return l
}

func (r *leaderState) unlisten(nodeID string, l *listener) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.listeners[nodeID] == l {
		delete(r.listeners, nodeID)
	}
}

// updates returns the messages that a node must receive. sent has the subscriptions that it has
// received, and is updated.
func (r *leaderState) updates(nodeID string, l *listener, sent map[string]bool) []*swarmv1.SubscriptionMessage {
	r.mu.Lock()
	defer r.mu.Unlock()
	var updates []*swarmv1.SubscriptionMessage
	for id := range sent {
		if r.subscriptions[id] == nil {
			updates = append(updates, &swarmv1.SubscriptionMessage{Id: id, Close: true})
			delete(sent, id)
		}
	}
	for id, s := range r.subscriptions {
		from := s.sources[nodeID]
		if sent[id] || from == nil || from.done || from.lost != "" {
			continue
		}
		options := from.options
		if from.last != nil { // published in an earlier session
			if !s.follows() {
				s.failNode(nodeID, unavailable(nodeID)) // it would start from the beginning
				continue
			}
			options = all(options, from.last)
		}
		from.listener, from.lastActive = l, time.Now()
		sent[id] = true
		updates = append(updates, &swarmv1.SubscriptionMessage{Id: id, Selector: from.selector, Options: options})
		s.changed.Notify()
	}
	return updates
}

// PublishLogs receives the logs of a node for a subscription, as fast as the reader takes them.
func (b *Broker) PublishLogs(stream grpc.ClientStreamingServer[swarmv1.PublishLogsMessage, swarmv1.PublishLogsResponse]) error {
	r, err := b.currentLeader(stream.Context())
	if err != nil {
		return err
	}
	nodeID := rpc.CallerFrom(stream.Context()).NodeID
	var s *subscription
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			r.failed(s, nodeID)
			return err
		}
		if s == nil {
			s = r.subscription(m.GetSubscriptionId(), nodeID)
		}
		switch {
		case s == nil:
			return errClosed
		case s.id != m.GetSubscriptionId():
			return status.Error(codes.InvalidArgument, "one call publishes for one subscription: make another call")
		}
		if err := r.deliver(stream, s, nodeID, m.GetMessages()); err != nil {
			r.failed(s, nodeID)
			return err
		}
		if m.GetClose() {
			break
		}
	}
	r.finish(s, nodeID)
	return stream.SendAndClose(&swarmv1.PublishLogsResponse{})
}

func (r *leaderState) subscription(id, nodeID string) *subscription {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.subscriptions[id]; s != nil && s.sources[nodeID] != nil {
		return s
	}
	return nil
}

func (r *leaderState) deliver(stream grpc.ServerStream, s *subscription, nodeID string, messages []*swarmv1.LogMessage) error {
	if len(messages) == 0 {
		return nil
	}
	v := r.store.View()
	for _, m := range messages {
		from := m.GetContext()
		t := v.Tasks.Get(from.GetTaskId())
		if t == nil { // deleted since the subscription started
			t = &swarmv1.Task{Id: from.GetTaskId(), ServiceId: from.GetServiceId(), NodeId: nodeID}
		}
		own := from.GetNodeId() == nodeID && t.GetNodeId() == nodeID && from.GetServiceId() == t.GetServiceId()
		if !own || !selects(s.selector, t) {
			return status.Errorf(codes.PermissionDenied, "node %s may only publish the requested logs of its own tasks", nodeID)
		}
	}
	r.mark(s, nodeID, 1, nil)
	err := s.buffer.put(stream.Context(), messages)
	r.mark(s, nodeID, -1, messages)
	return err
}

// mark records that a node is active, and the time of its last message.
func (r *leaderState) mark(s *subscription, nodeID string, waits int, messages []*swarmv1.LogMessage) {
	r.mu.Lock()
	defer r.mu.Unlock()
	from := s.sources[nodeID]
	from.blocked += waits
	from.lastActive = time.Now()
	for _, m := range messages {
		if t := m.GetTimestamp(); t != nil && (from.last == nil || t.AsTime().After(from.last.AsTime())) {
			from.last = t
		}
	}
}

func (r *leaderState) finish(s *subscription, nodeID string) {
	if s == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !s.follows() {
		s.sources[nodeID].done = true
		s.changed.Notify()
	}
}

// failed is called when a node's call has ended with an error.
func (r *leaderState) failed(s *subscription, nodeID string) {
	if s == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s.failNode(nodeID, unavailable(nodeID))
}
