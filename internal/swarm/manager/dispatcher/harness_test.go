package dispatcher_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

const (
	down    = swarmv1.NodeStatus_DOWN
	ready   = swarmv1.NodeStatus_READY
	unknown = swarmv1.NodeStatus_UNKNOWN
)

// swarm returns a store with a cluster and the nodes n0, n1, …
func swarm(t *testing.T, nodes int, state swarmv1.NodeStatus_State) *store.Store {
	t.Helper()
	s := storetest.New(t)
	write(t, s, func(tx *store.Tx) error {
		for i := range nodes {
			if err := tx.Create(&swarmv1.Node{Id: fmt.Sprintf("n%d", i), Status: &swarmv1.NodeStatus{State: state, Addr: "10.0.0.1"}}); err != nil {
				return err
			}
		}
		return tx.Create(&swarmv1.Cluster{Id: "c", RootCa: &swarmv1.RootCA{CaCert: []byte("root")}})
	})
	return s
}

func write(t *testing.T, s *store.Store, f func(tx *store.Tx) error) {
	t.Helper()
	if err := s.Update(t.Context(), f); err != nil {
		t.Fatal(err)
	}
}

func members() []*swarmv1.WeightedPeer {
	return []*swarmv1.WeightedPeer{{Peer: &swarmv1.Peer{NodeId: "m", Addr: "10.0.0.9:2377"}, Weight: 10}}
}

// lead runs a dispatcher until the returned function is called.
func lead(t *testing.T, s *store.Store) (*dispatcher.Dispatcher, func()) {
	t.Helper()
	d := dispatcher.New(dispatcher.Config{Store: s, Members: members, NodeID: "m"})
	return d, run(t, d)
}

func run(t *testing.T, d interface{ Run(context.Context) error }) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := d.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	return func() { cancel(); running.Wait() }
}

// stream is the client side of a call.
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

// SendMsg decodes a message that was encoded in advance.
func (s *stream[T]) SendMsg(encoded any) error {
	buffers, err := encoded.(rpc.Encoded).Encode()
	if err != nil {
		return err
	}
	m := new(T)
	if err := proto.Unmarshal(buffers.Materialize(), any(m).(proto.Message)); err != nil {
		return err
	}
	return s.Send(m)
}

func call[T any](nodeID string, serve func(*stream[T]) error) *stream[T] {
	s := &stream[T]{sent: make(chan *T, 100), ended: make(chan error, 1)}
	s.ctx, s.hangUp = context.WithCancel(as(nodeID))
	go func() { s.ended <- serve(s) }()
	return s
}

func as(nodeID string) context.Context {
	return rpc.WithCaller(context.Background(), rpc.Caller{NodeID: nodeID, ClusterID: "c", Addr: "10.0.0.1:4242"})
}

func session(d *dispatcher.Dispatcher, nodeID, sessionID string) *stream[swarmv1.SessionMessage] {
	return call(nodeID, func(s *stream[swarmv1.SessionMessage]) error {
		return d.Session(&swarmv1.SessionRequest{SessionId: sessionID, Description: &swarmv1.NodeDescription{Hostname: nodeID}}, s)
	})
}

func beat(d *dispatcher.Dispatcher, nodeID, sessionID string) (*swarmv1.HeartbeatResponse, error) {
	return d.Heartbeat(as(nodeID), &swarmv1.HeartbeatRequest{SessionId: sessionID})
}

func state(s *store.Store, nodeID string) swarmv1.NodeStatus_State {
	return s.View().Nodes.Get(nodeID).GetStatus().GetState()
}

// disk is a log whose commits take a fixed time.
type disk struct {
	index uint64
	takes time.Duration
}

func (d *disk) Propose(_ *swarmv1.InternalRaftRequest, done func(uint64, error)) {
	time.Sleep(d.takes)
	d.index++
	done(d.index, nil)
}
