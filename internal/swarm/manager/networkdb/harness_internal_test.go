package networkdb

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// manager serves the Networks service over a connection in memory. Callers choose their node ID.
type manager struct {
	t      testing.TB
	store  *store.Store
	server *Server
	conn   *grpc.ClientConn
	api    skepv1.NetworksClient
	stop   func() // ends the server's Run, not the connection
}

func hasLeader() bool { return true }

func startManager(t testing.TB, informed func() bool, objects ...store.Object) *manager {
	m := &manager{t: t, store: storetest.New(t)}
	m.write(objects...)
	s := New(Config{Store: m.store, HasLeader: informed})
	ctx, stop := context.WithCancel(context.Background())
	m.stop, m.server = stop, s
	listener := bufconn.Listen(1 << 16)
	server := grpc.NewServer(
		grpc.UnaryInterceptor(func(ctx context.Context, r any, _ *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
			return serve(called(ctx), r)
		}),
		grpc.StreamInterceptor(func(s any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
			return serve(s, &calledStream{stream, called(stream.Context())})
		}),
	)
	skepv1.RegisterNetworksServer(server, s)
	var running sync.WaitGroup
	running.Go(func() {
		if err := s.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	running.Go(func() { _ = server.Serve(listener) })
	conn, err := grpc.NewClient("passthrough:networks", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	must(t, err)
	t.Cleanup(func() {
		stop()
		_ = conn.Close()
		server.Stop()
		running.Wait()
	})
	m.conn, m.api = conn, skepv1.NewNetworksClient(conn)
	return m
}

type calledStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s *calledStream) Context() context.Context { return s.ctx }

func called(ctx context.Context) context.Context {
	md, _ := metadata.FromIncomingContext(ctx)
	return rpc.WithCaller(ctx, rpc.Caller{NodeID: append(md.Get("node"), "")[0]})
}

func (m *manager) as(node string) context.Context {
	return metadata.AppendToOutgoingContext(m.t.Context(), "node", node)
}

// write creates or updates objects.
func (m *manager) write(objects ...store.Object) {
	m.t.Helper()
	must(m.t, m.store.Update(m.t.Context(), func(tx *store.Tx) error {
		for _, o := range objects {
			var err error
			switch o := o.(type) {
			case *swarmv1.Network:
				err = set(tx, tx.Networks.Get(o.GetId()), o, false)
			case *swarmv1.Node:
				err = set(tx, tx.Nodes.Get(o.GetId()), o, false)
			case *swarmv1.Service:
				err = set(tx, tx.Services.Get(o.GetId()), o, false)
			case *swarmv1.Task:
				err = set(tx, tx.Tasks.Get(o.GetId()), o, false)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}))
}

// client is the stream of one node.
type client struct {
	*manager
	stream  skepv1.Networks_FollowClient
	epoch   string
	replica replica
	hangUp  context.CancelFunc
}

func (m *manager) follow(node, epoch string, knows replica) *client {
	m.t.Helper()
	ctx, hangUp := context.WithCancel(m.as(node))
	stream, err := m.api.Follow(ctx)
	must(m.t, err)
	request := &skepv1.FollowRequest{Epoch: epoch, Versions: knows.versions(), Patient: true, Compact: true}
	if err := stream.Send(request); !errors.Is(err, io.EOF) { // io.EOF: Recv returns the reason
		must(m.t, err)
	}
	return &client{manager: m, stream: stream, replica: knows, hangUp: hangUp}
}

func (f *client) next() *skepv1.FollowResponse {
	f.t.Helper()
	m, err := f.stream.Recv()
	must(f.t, err)
	if m.GetEpoch() != "" {
		f.epoch = m.GetEpoch()
	}
	f.replica.take(m)
	return m
}

// until receives messages until cond holds. Heartbeats keep it from blocking.
func (f *client) until(what string, is func(l replica) bool) {
	f.t.Helper()
	for range 60 {
		f.next()
		if is(f.replica) {
			return
		}
	}
	f.t.Fatalf("no message showed that %s: %v", what, f.replica)
}

// ack acknowledges everything received so far.
func (f *client) ack() {
	f.t.Helper()
	must(f.t, f.stream.Send(&skepv1.FollowRequest{Versions: f.replica.versions()}))
}

func stateOf(l replica, network, task string) string {
	if p := l[network]; p != nil && p.version != 0 {
		if m, is := p.items[task].(*skepv1.Member); is {
			return m.GetState().String()
		}
	}
	return ""
}
