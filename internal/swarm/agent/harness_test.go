package agent_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// testTimeout fails tests that hang. It says nothing about speed.
const testTimeout = 2 * time.Minute

// swarm is a set of managers that share one store.
type swarm struct {
	t        testing.TB
	root     *ca.Root
	store    *store.Store
	managers []*testManager
}

// testManager is one manager.
type testManager struct {
	id         string
	addr       string
	server     *rpc.Server
	dispatcher *dispatcher.Dispatcher
	leader     atomic.Pointer[grpc.ClientConn] // nil if this manager leads
	leaderless atomic.Bool
	stepDown   context.CancelFunc // ends its leadership
	leading    sync.WaitGroup
}

func (h *testManager) LeaderConn(context.Context) (*grpc.ClientConn, bool, error) {
	if h.leaderless.Load() {
		return nil, false, net.ErrClosed
	}
	conn := h.leader.Load()
	return conn, conn == nil, nil
}

func newSwarm(t testing.TB, managers ...string) *swarm {
	t.Helper()
	root, err := ca.CreateRoot()
	if err != nil {
		t.Fatal(err)
	}
	s := &swarm{t: t, root: root, store: storetest.New(t)}
	s.write(func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Cluster{
			Id: "c", RootCa: &swarmv1.RootCA{CaCert: root.Bundle()},
			// Long, so that no node is marked as down on a busy machine.
			Spec: &swarmv1.ClusterSpec{Dispatcher: &swarmv1.DispatcherConfig{HeartbeatPeriod: durationpb.New(time.Minute)}},
		})
	})
	for _, id := range managers {
		s.node(id, swarmv1.NodeRole_MANAGER)
		s.managers = append(s.managers, s.manager(id))
	}
	return s
}

func (s *swarm) write(f func(tx *store.Tx) error) {
	s.t.Helper()
	if err := s.store.Update(s.t.Context(), f); err != nil {
		s.t.Fatal(err)
	}
}

func (s *swarm) node(id string, role swarmv1.NodeRole) {
	s.t.Helper()
	s.write(func(tx *store.Tx) error { return tx.Create(&swarmv1.Node{Id: id, Role: role}) })
}

func (s *swarm) identity(id string, role swarmv1.NodeRole) *ca.Identity {
	s.t.Helper()
	csr, key, err := ca.NewRequest()
	if err != nil {
		s.t.Fatal(err)
	}
	chain, err := s.root.Sign(csr, ca.Subject{NodeID: id, ClusterID: "c", Role: role}, 0)
	if err != nil {
		s.t.Fatal(err)
	}
	identity, err := ca.NewIdentity(chain, key, s.root.Bundle())
	if err != nil {
		s.t.Fatal(err)
	}
	return identity
}

func (s *swarm) manager(id string) *testManager {
	s.t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		s.t.Fatal(err)
	}
	h := &testManager{id: id, addr: listener.Addr().String()}
	h.leaderless.Store(true)
	h.server = rpc.NewServer(rpc.ServerConfig{
		Identity: s.identity(id, swarmv1.NodeRole_MANAGER), Leader: h,
		Blocked: func(id string) bool {
			_, gone := s.store.View().Clusters.Get("c").GetBlacklistedCertificates()[id]
			return gone
		},
	})
	h.dispatcher = dispatcher.New(dispatcher.Config{Store: s.store, Members: s.members, Leader: h})
	skepv1.RegisterHeartbeatsServer(h.server, h.dispatcher)
	skepv1.RegisterStatusesServer(h.server, h.dispatcher)
	swarmv1.RegisterDispatcherServer(h.server, h.dispatcher)
	var serving sync.WaitGroup
	serving.Go(func() { _ = h.server.Serve(listener) })
	s.t.Cleanup(func() {
		if h.stepDown != nil {
			h.stepDown()
		}
		h.leading.Wait()
		h.server.Stop()
		serving.Wait()
	})
	return h
}

func (s *swarm) members() []*swarmv1.WeightedPeer {
	var all []*swarmv1.WeightedPeer
	for _, h := range s.managers {
		all = append(all, &swarmv1.WeightedPeer{Peer: &swarmv1.Peer{NodeId: h.id, Addr: h.addr}, Weight: 10})
	}
	return all
}

// elect makes a manager the leader, and updates the others.
func (s *swarm) elect(leader *testManager) {
	ctx, cancel := context.WithCancel(context.Background())
	leader.stepDown = cancel
	leader.leader.Store(nil)
	leader.leading.Go(func() {
		if err := leader.dispatcher.Run(ctx); err != nil {
			s.t.Error(err)
		}
	})
	for _, h := range s.managers {
		if h != leader {
			conn, err := rpc.Dial(leader.addr, s.identity(h.id, swarmv1.NodeRole_MANAGER).ClientTLS(ca.ManagerName))
			if err != nil {
				s.t.Fatal(err)
			}
			s.t.Cleanup(func() { _ = conn.Close() })
			h.leader.Store(conn)
		}
		h.leaderless.Store(false)
	}
}

// depose leaves the swarm without a leader.
func (s *swarm) depose(leader *testManager) {
	for _, h := range s.managers {
		h.leaderless.Store(true)
	}
	leader.stepDown()
	leader.leading.Wait()
}

// testAgent is an agent with its node's hostname and the messages that it has received.
type testAgent struct {
	agent    *agent.Agent
	messages chan *swarmv1.SessionMessage
	hostname atomic.Pointer[string]
	ended    chan error
	stop     context.CancelFunc
}

// join runs an agent that connects to the given managers in turn.
func (s *swarm) join(id string, at ...*testManager) *testAgent {
	s.t.Helper()
	return s.joinWith(nil, id, at...)
}

// joinWith is like join, for a node that runs tasks.
func (s *swarm) joinWith(exec executor.Executor, id string, at ...*testManager) *testAgent {
	s.t.Helper()
	identity := s.identity(id, swarmv1.NodeRole_WORKER)
	e := &testAgent{messages: make(chan *swarmv1.SessionMessage, 100), ended: make(chan error, 1)}
	e.hostname.Store(new(id + ".example"))
	next := 0
	e.agent = agent.New(agent.Config{
		Connect: func(context.Context) (*grpc.ClientConn, func(bool), error) {
			h := at[next%len(at)]
			next++
			conn, err := rpc.Dial(h.addr, identity.ClientTLS(ca.ManagerName))
			return conn, func(bool) { _ = conn.Close() }, err
		},
		Describe: func(context.Context) (*swarmv1.NodeDescription, error) {
			return &swarmv1.NodeDescription{Hostname: *e.hostname.Load()}, nil
		},
		Messages: func(m *swarmv1.SessionMessage) { e.messages <- m },
		Executor: exec,
	})
	ctx, cancel := context.WithCancel(context.Background())
	e.stop = cancel
	var running sync.WaitGroup
	running.Go(func() { e.ended <- e.agent.Run(ctx) })
	s.t.Cleanup(func() { cancel(); running.Wait() })
	return e
}

func (e *testAgent) nextMessage(t testing.TB) *swarmv1.SessionMessage {
	t.Helper()
	select {
	case m := <-e.messages:
		return m
	case err := <-e.ended:
		t.Fatalf("the agent ended: %v", err)
	case <-time.After(testTimeout):
		t.Fatal("the agent received no message")
	}
	return nil
}

// waitFor blocks until want returns true for a node.
func (s *swarm) waitFor(id string, want func(*swarmv1.Node) bool) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), testTimeout)
	defer cancel()
	view, watch := s.store.Watch(store.KindNode)
	defer watch.Close()
	for n := view.Nodes.Get(id); !want(n); n = s.store.View().Nodes.Get(id) {
		if _, err := watch.Next(ctx); err != nil {
			s.t.Fatalf("timed out waiting for a change of node %s, which is still %v: %v", id, n, err)
		}
	}
}

func ready(n *swarmv1.Node) bool { return n.GetStatus().GetState() == swarmv1.NodeStatus_READY }
func down(n *swarmv1.Node) bool  { return n.GetStatus().GetState() == swarmv1.NodeStatus_DOWN }
