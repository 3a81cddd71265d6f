package logbroker

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// readTimeout is how long a reader may pause, as with a pager.
const readTimeout = 10 * time.Minute

var (
	errReplaced = status.Error(codes.Aborted, "replaced by a newer stream of this node")
	errClosed   = status.Error(codes.NotFound, "the subscription has ended")
	errTooSlow  = status.Errorf(codes.ResourceExhausted, "logs: the client has read nothing for %v: subscribe again, with --since or --tail to get the rest", readTimeout)
)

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
	for from := range r.sourcesOf(nodeID) {
		r.ask(r.store.View(), from)
	}
	return l
}

func (r *leaderState) unlisten(nodeID string, l *listener) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.listeners[nodeID] == l {
		delete(r.listeners, nodeID)
		for from := range r.sourcesOf(nodeID) {
			from.cancelRequest(time.Now())
		}
	}
}

// updates returns the messages that a node must receive. sent has the requests that it has
// received, and is updated.
func (r *leaderState) updates(nodeID string, l *listener, sent map[string]bool) []*swarmv1.SubscriptionMessage {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.listeners[nodeID] != l {
		return nil
	}
	var closed, opened []*swarmv1.SubscriptionMessage
	current := map[string]bool{}
	for from := range r.sourcesOf(nodeID) {
		if from.request == nil {
			continue
		}
		id := from.request.GetId()
		if !sent[id] {
			opened = append(opened, from.request.SubscriptionMessage)
		}
		current[id], sent[id] = true, true
	}
	for id := range sent {
		if !current[id] {
			closed = append(closed, &swarmv1.SubscriptionMessage{Id: id, Close: true})
			delete(sent, id)
		}
	}
	return append(closed, opened...) // nodes limit their open requests
}

// PublishLogs receives the logs of a node for a subscription, as fast as the reader takes them.
func (b *Broker) PublishLogs(stream grpc.ClientStreamingServer[swarmv1.PublishLogsMessage, swarmv1.PublishLogsResponse]) error {
	r, err := b.currentLeader(stream.Context())
	if err != nil {
		return err
	}
	m, err := stream.Recv()
	if err == nil {
		err = r.publish(stream, m)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return stream.SendAndClose(&swarmv1.PublishLogsResponse{})
}

// publish delivers m and the further messages of its stream. Only Close marks a complete answer: a manager that
// forwards the stream also ends it regularly when the node is gone.
func (r *leaderState) publish(stream swarmv1.LogBroker_PublishLogsServer, m *swarmv1.PublishLogsMessage) (err error) {
	from, asked := r.findRequest(rpc.CallerFrom(stream.Context()).NodeID, m.GetSubscriptionId())
	if from == nil {
		return errClosed
	}
	defer func() { r.endRequest(from, asked, err == nil) }()
	for m.GetSubscriptionId() == asked.GetId() {
		if err := r.deliver(stream.Context(), from, asked, m.GetMessages()); err != nil || m.GetClose() {
			return err
		}
		if m, err = stream.Recv(); err != nil {
			return err
		}
	}
	return status.Error(codes.InvalidArgument, "one call publishes for one subscription: make another call")
}

func (r *leaderState) findRequest(nodeID, id string) (*source, *request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for from := range r.sourcesOf(nodeID) {
		if from.request != nil && from.request.GetId() == id {
			return from, from.request
		}
	}
	return nil, nil
}

func (r *leaderState) endRequest(from *source, asked *request, complete bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case from.request != asked:
	case complete && !from.live():
		from.finishPast(r.store.View(), time.Now())
	default:
		from.cancelRequest(time.Now())
	}
	r.notify(from.nodeID)
}

// deliver blocks until the node's queue has space for messages. If the reader takes no lines of any node for
// readTimeout, it ends the subscription.
func (r *leaderState) deliver(ctx context.Context, from *source, asked *request, messages []*swarmv1.LogMessage) error {
	if len(messages) == 0 {
		return nil
	}
	if err := r.checkOwner(from, messages); err != nil {
		return err
	}
	for {
		progressed, err := r.tryDeliver(from, asked, messages)
		if progressed == nil {
			return err
		}
		select {
		case <-progressed:
		case <-time.After(readTimeout):
			r.unsubscribe(from.subscription, errTooSlow)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (r *leaderState) checkOwner(from *source, messages []*swarmv1.LogMessage) error {
	v, nodeID := r.store.View(), from.nodeID
	for _, m := range messages {
		claim := m.GetContext()
		t := v.Tasks.Get(claim.GetTaskId())
		if t == nil { // deleted since the subscription started
			t = &swarmv1.Task{Id: claim.GetTaskId(), ServiceId: claim.GetServiceId(), NodeId: nodeID}
		}
		own := claim.GetNodeId() == nodeID && t.GetNodeId() == nodeID && claim.GetServiceId() == t.GetServiceId()
		if !own || !selects(from.subscription.selector, t) {
			return status.Errorf(codes.PermissionDenied, "node %s may only publish the requested logs of its own tasks", nodeID)
		}
	}
	return nil
}

// tryDeliver queues messages, or returns a channel that is closed when there may be space.
func (r *leaderState) tryDeliver(from *source, asked *request, messages []*swarmv1.LogMessage) (<-chan struct{}, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, v := from.subscription, r.store.View()
	switch {
	case from.request != asked:
		return nil, errClosed
	case from.queue.full():
		return s.progressed.Next(), nil
	}
	for _, m := range messages {
		if id := m.GetContext().GetTaskId(); from.logs[id] == nil {
			r.addTask(v, v.Tasks.Get(id)) // its first line may come before the store's event
		}
		from.receive(v, m)
	}
	asked.answered, from.lastActive = true, time.Now()
	s.changed.Notify()
	return nil, nil
}
