package logbroker_test

import (
	"context"
	"io"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/logbroker"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

const (
	assigned = swarmv1.TaskState_ASSIGNED
	running  = swarmv1.TaskState_RUNNING
	shutdown = swarmv1.TaskState_SHUTDOWN
	rejected = swarmv1.TaskState_REJECTED
	pending  = swarmv1.TaskState_PENDING
)

// swarm returns a store with the service web and the nodes n0, n1 and n2.
func swarm(t *testing.T, tasks ...*swarmv1.Task) *store.Store {
	t.Helper()
	s := storetest.New(t)
	write(t, s, func(tx *store.Tx) error {
		all := []store.Object{&swarmv1.Service{Id: "web"}}
		for _, id := range []string{"n0", "n1", "n2"} {
			all = append(all, &swarmv1.Node{Id: id, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY}})
		}
		for _, t := range tasks {
			all = append(all, t)
		}
		for _, o := range all {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})
	return s
}

func task(id, nodeID string, state swarmv1.TaskState) *swarmv1.Task {
	return &swarmv1.Task{
		Id: id, ServiceId: "web", NodeId: nodeID, Status: &swarmv1.TaskStatus{State: state},
		ServiceAnnotations: &swarmv1.Annotations{Name: "web"}, Slot: uint64(id[0]-'a') + 1, // task b is web.2
	}
}

func write(t *testing.T, s *store.Store, f func(tx *store.Tx) error) {
	t.Helper()
	if err := s.Update(t.Context(), f); err != nil {
		t.Fatal(err)
	}
}

// lead runs a broker until the returned function is called.
func lead(t *testing.T, s *store.Store) (*logbroker.Broker, func()) {
	t.Helper()
	b := logbroker.New(logbroker.Config{Store: s})
	return b, run(t, b)
}

func run(t *testing.T, b *logbroker.Broker) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := b.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	return func() { cancel(); running.Wait() }
}

// stream is the client side of a call in which the broker sends.
type stream[T any] struct {
	grpc.ServerStream
	ctx    context.Context
	hangUp context.CancelFunc
	sent   chan *T
	ended  chan error
}

func (s *stream[T]) Context() context.Context { return s.ctx }

func (s *stream[T]) Send(m *T) error {
	select {
	case s.sent <- m:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

func call[T any](t *testing.T, nodeID string, serve func(*stream[T]) error) *stream[T] {
	s := &stream[T]{sent: make(chan *T), ended: make(chan error, 1)}
	s.ctx, s.hangUp = context.WithCancel(as(nodeID))
	t.Cleanup(s.hangUp)
	go func() { s.ended <- serve(s) }()
	return s
}

func as(nodeID string) context.Context {
	return rpc.WithCaller(context.Background(), rpc.Caller{NodeID: nodeID, ClusterID: "c"})
}

func listen(t *testing.T, b *logbroker.Broker, nodeID string) *stream[swarmv1.SubscriptionMessage] {
	return call(t, nodeID, func(s *stream[swarmv1.SubscriptionMessage]) error {
		return b.ListenSubscriptions(&swarmv1.ListenSubscriptionsRequest{}, s)
	})
}

func read(t *testing.T, b *logbroker.Broker, selector *swarmv1.LogSelector, options *swarmv1.LogSubscriptionOptions) *stream[swarmv1.SubscribeLogsMessage] {
	return call(t, "m", func(s *stream[swarmv1.SubscribeLogsMessage]) error {
		return b.SubscribeLogs(&swarmv1.SubscribeLogsRequest{Selector: selector, Options: options}, s)
	})
}

var (
	web    = &swarmv1.LogSelector{ServiceIds: []string{"web"}}
	follow = &swarmv1.LogSubscriptionOptions{Follow: true}
)

// publisher is the client side of a call in which a node sends. The node closes say.
type publisher struct {
	grpc.ServerStream
	ctx    context.Context
	hangUp context.CancelFunc
	say    chan *swarmv1.PublishLogsMessage
	ended  chan error
}

func (p *publisher) Context() context.Context                        { return p.ctx }
func (p *publisher) SendAndClose(*swarmv1.PublishLogsResponse) error { return nil }

func (p *publisher) Recv() (*swarmv1.PublishLogsMessage, error) {
	select {
	case m, more := <-p.say:
		if !more {
			return nil, io.EOF
		}
		return m, nil
	case <-p.ctx.Done():
		return nil, p.ctx.Err()
	}
}

func publish(t *testing.T, b *logbroker.Broker, nodeID string) *publisher {
	p := &publisher{say: make(chan *swarmv1.PublishLogsMessage), ended: make(chan error, 1)}
	p.ctx, p.hangUp = context.WithCancel(as(nodeID))
	t.Cleanup(p.hangUp)
	go func() { p.ended <- b.PublishLogs(p) }()
	return p
}

// line returns a log message of a task, with the given time in seconds.
func line(taskID, nodeID, text string, second int64) *swarmv1.LogMessage {
	return &swarmv1.LogMessage{
		Context:   &swarmv1.LogContext{ServiceId: "web", NodeId: nodeID, TaskId: taskID},
		Timestamp: timestamppb.New(time.Unix(second, 0)), Stream: swarmv1.LogStream_LOG_STREAM_STDOUT, Data: []byte(text),
	}
}

func lines(subscription string, all ...*swarmv1.LogMessage) *swarmv1.PublishLogsMessage {
	return &swarmv1.PublishLogsMessage{SubscriptionId: subscription, Messages: all}
}

func end(subscription string) *swarmv1.PublishLogsMessage {
	return &swarmv1.PublishLogsMessage{SubscriptionId: subscription, Close: true}
}

// texts reads all messages until the call ends, and returns its error.
func texts(s *stream[swarmv1.SubscribeLogsMessage]) (all []string, err error) {
	for {
		select {
		case m := <-s.sent:
			for _, l := range m.GetMessages() {
				all = append(all, string(l.GetData()))
			}
		case err := <-s.ended:
			return all, err
		}
	}
}
