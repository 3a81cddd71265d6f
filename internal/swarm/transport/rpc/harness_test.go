package rpc_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
	"github.com/skep/skep/internal/swarm/transport/rpc"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

const (
	worker  = swarmv1.NodeRole_WORKER
	manager = swarmv1.NodeRole_MANAGER
	// testTimeout detects tests that hang; it does not measure speed.
	testTimeout = 2 * time.Minute
)

// swarm issues certificates for the nodes of a test.
type swarm struct {
	t    *testing.T
	root *ca.Root
}

func newSwarm(t *testing.T) *swarm { return &swarm{t, catest.Root(t)} }

func (s *swarm) identity(id, cluster string, role swarmv1.NodeRole) *ca.Identity {
	s.t.Helper()
	return catest.Identity(s.t, s.root, id, cluster, role)
}

// member is a manager whose services record their callers.
type member struct {
	id       string
	addr     string
	identity *ca.Identity
	server   *rpc.Server
	local    *grpc.ClientConn // has this manager's identity

	swarmv1.UnimplementedCAServer
	swarmv1.UnimplementedDispatcherServer
	swarmv1.UnimplementedControlServer
	swarmv1.UnimplementedLogBrokerServer

	mu      sync.Mutex // guards the fields below
	leader  func() (*grpc.ClientConn, bool, error)
	seen    func() (*grpc.ClientConn, bool, error) // the last result of leader
	callers []rpc.Caller
	// onWrite is called by UpdateNode, onRead by GetNode.
	onWrite, onRead func(context.Context) error
	onPublish       func() // called when PublishLogs begins
}

var errNoLeader = errors.New("no leader")

func (s *swarm) member(id string, change ...func(*rpc.ServerConfig)) *member {
	s.t.Helper()
	m := &member{id: id, identity: s.identity(id, "ours", manager)}
	m.setLeader(func() (*grpc.ClientConn, bool, error) { return nil, true, nil })
	cfg := rpc.ServerConfig{
		Identity: m.identity, Leader: m, LeaderWait: testTimeout,
		Blocked: func(id string) bool { return id == "removed" },
		Demoted: func(id string) bool { return id == "demoted" },
	}
	for _, c := range change {
		c(&cfg)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		s.t.Fatal(err)
	}
	m.addr = listener.Addr().String()
	pipe := rpc.NewPipe()
	m.server = rpc.NewServer(cfg)
	local := rpc.NewLocalServer(cfg)
	var serving sync.WaitGroup
	for server, l := range map[*rpc.Server]net.Listener{m.server: listener, local: pipe} {
		swarmv1.RegisterCAServer(server, m)
		swarmv1.RegisterDispatcherServer(server, m)
		swarmv1.RegisterControlServer(server, m)
		swarmv1.RegisterLogBrokerServer(server, m)
		swarmv1.RegisterHealthServer(server, rpc.NewHealth())
		skepv1.RegisterBackupServer(server, skepv1.UnimplementedBackupServer{})
		serving.Go(func() { _ = server.Serve(l) })
	}
	if m.local, err = pipe.Connect(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		_ = m.local.Close()
		m.server.Stop()
		local.Stop()
		serving.Wait()
	})
	return m
}

// serve replaces the Control service of m and returns a client of m's pipe.
func (s *swarm) serve(m *member, control swarmv1.ControlServer) *grpc.ClientConn {
	s.t.Helper()
	pipe, server := rpc.NewPipe(), rpc.NewLocalServer(rpc.ServerConfig{Identity: m.identity, Leader: m})
	swarmv1.RegisterControlServer(server, control)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(pipe) })
	conn, err := pipe.Connect()
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		_ = conn.Close()
		server.Stop()
		serving.Wait()
	})
	return conn
}

// dial connects to m with the given identity.
func (s *swarm) dial(m *member, identity *ca.Identity) *grpc.ClientConn {
	s.t.Helper()
	conn, err := rpc.Dial(m.addr, identity.ClientTLS(ca.ManagerName))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// setLeaderTo makes m forward to leader.
func (s *swarm) setLeaderTo(m, leader *member) {
	conn := s.dial(leader, m.identity)
	m.setLeader(func() (*grpc.ClientConn, bool, error) { return conn, false, nil })
}

func (m *member) setLeader(f func() (*grpc.ClientConn, bool, error)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.leader, m.seen = f, nil
}

// LeaderConn takes the leader from the test when a call is first forwarded. Forwarded calls repeat
// the lookup while they wait, more often on slow machines: they get the same result until the test
// sets another leader.
func (m *member) LeaderConn(ctx context.Context) (*grpc.ClientConn, bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, waits := metadata.FromOutgoingContext(ctx); !waits || m.seen == nil {
		conn, self, err := m.leader()
		m.seen = func() (*grpc.ClientConn, bool, error) { return conn, self, err }
	}
	return m.seen()
}

func (m *member) record(ctx context.Context) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.callers = append(m.callers, rpc.CallerFrom(ctx))
}

// takeCallers returns the callers recorded since the last call.
func (m *member) takeCallers() []rpc.Caller {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := m.callers
	m.callers = nil
	return all
}

func (m *member) GetRootCACertificate(ctx context.Context, _ *swarmv1.GetRootCACertificateRequest) (*swarmv1.GetRootCACertificateResponse, error) {
	m.record(ctx)
	return &swarmv1.GetRootCACertificateResponse{Certificate: []byte(m.id)}, nil
}

func (m *member) Heartbeat(ctx context.Context, r *swarmv1.HeartbeatRequest) (*swarmv1.HeartbeatResponse, error) {
	m.record(ctx)
	if r.GetSessionId() == "panic" {
		panic("injected by the test")
	}
	return &swarmv1.HeartbeatResponse{}, nil
}

// Session sends the member's ID twice, then blocks until the call ends.
func (m *member) Session(r *swarmv1.SessionRequest, stream grpc.ServerStreamingServer[swarmv1.SessionMessage]) error {
	m.record(stream.Context())
	for range 2 {
		if err := stream.Send(&swarmv1.SessionMessage{SessionId: m.id + " " + r.GetSessionId()}); err != nil {
			return err
		}
	}
	<-stream.Context().Done()
	return nil
}

func (m *member) GetNode(ctx context.Context, r *swarmv1.GetNodeRequest) (*swarmv1.GetNodeResponse, error) {
	m.record(ctx)
	if m.onRead != nil {
		if err := m.onRead(ctx); err != nil {
			return nil, err
		}
	}
	return &swarmv1.GetNodeResponse{Node: &swarmv1.Node{Id: r.GetNodeId()}}, nil
}

func (m *member) UpdateNode(ctx context.Context, r *swarmv1.UpdateNodeRequest) (*swarmv1.UpdateNodeResponse, error) {
	m.record(ctx)
	if m.onWrite != nil {
		if err := m.onWrite(ctx); err != nil {
			return nil, err
		}
	}
	return &swarmv1.UpdateNodeResponse{Node: &swarmv1.Node{Id: r.GetNodeId()}}, nil
}

func (m *member) PublishLogs(stream grpc.ClientStreamingServer[swarmv1.PublishLogsMessage, swarmv1.PublishLogsResponse]) error {
	m.record(stream.Context())
	if m.onPublish != nil {
		m.onPublish()
	}
	for {
		if r, err := stream.Recv(); err != nil {
			return err
		} else if r.GetClose() {
			return stream.SendAndClose(&swarmv1.PublishLogsResponse{})
		}
	}
}

func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}
