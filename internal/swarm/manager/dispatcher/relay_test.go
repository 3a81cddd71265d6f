package dispatcher_test

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// follower is a manager that passes heartbeats on, and counts its calls.
type follower struct {
	*dispatcher.Dispatcher
	conn  *grpc.ClientConn
	calls atomic.Int32
}

func newFollower(t *testing.T, leader skepv1.HeartbeatsServer) *follower {
	f := &follower{}
	f.Dispatcher = dispatcher.New(dispatcher.Config{Store: store.New(), Leader: f})
	server, pipe := grpc.NewServer(), rpc.NewPipe()
	skepv1.RegisterHeartbeatsServer(server, leader)
	go func() { _ = server.Serve(pipe) }()
	var err error
	if f.conn, err = pipe.Connect(grpc.WithChainUnaryInterceptor(f.count)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.conn.Close(); server.Stop() })
	return f
}

func (f *follower) count(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	f.calls.Add(1)
	return next(ctx, method, in, out, conn, opts...)
}

func (f *follower) LeaderConn(context.Context) (*grpc.ClientConn, bool, error) {
	return f.conn, false, nil
}

// beatingNode is the stream of a node that sends a number of heartbeats, each when it is due.
type beatingNode struct {
	grpc.ServerStream
	id, session string
	left        int
}

func (n *beatingNode) Context() context.Context { return as(n.id) }

func (n *beatingNode) Recv() (*skepv1.ExchangeRequest, error) {
	if n.left--; n.left < 0 {
		return nil, io.EOF
	}
	return &skepv1.ExchangeRequest{SessionId: n.session}, nil
}

func (n *beatingNode) Send(r *skepv1.ExchangeResponse) error {
	<-time.After(time.Duration(r.GetPeriodNanoseconds()))
	return nil
}

func TestRelay_keepsManyNodesReadyWithFewCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes, beats = 300, 20
		s := swarm(t, nodes, swarmv1.NodeStatus_READY)
		d, stop := lead(t, s)
		defer stop()
		f := newFollower(t, d)
		var beating sync.WaitGroup
		for i := range nodes {
			id := fmt.Sprint("n", i)
			session := sessionOf(d, id)
			beating.Go(func() {
				if err := f.Exchange(&beatingNode{id: id, session: session, left: beats}); err != io.EOF {
					t.Errorf("heartbeats of %s: %v", id, err)
				}
			})
		}
		began := time.Now()
		beating.Wait()
		if calls, took := f.calls.Load(), time.Since(began); calls > nodes*beats/5 || took < beats*time.Second {
			t.Errorf("%d heartbeats of each of %d nodes took %d calls and %v", beats, nodes, calls, took)
		}
	})
}

func TestRelay_answersOnlyWhatTheLeaderHasAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, stop := lead(t, swarm(t, 2, swarmv1.NodeStatus_READY))
		defer stop()
		session := sessionOf(d, "n0")
		err := newFollower(t, d).Exchange(&beatingNode{id: "n1", session: session, left: 1})
		if status.Code(err) != codes.Unavailable {
			t.Errorf("with the session of another node: got %v", err)
		}
		err = newFollower(t, skepv1.UnimplementedHeartbeatsServer{}).Exchange(&beatingNode{id: "n0", session: session, left: 1})
		if status.Code(err) != codes.Unimplemented {
			t.Errorf("with a Docker Engine as the leader: got %v", err)
		}
	})
}
