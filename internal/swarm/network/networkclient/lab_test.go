package networkclient

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// manager is a manager that sends what a test has it send.
type manager struct {
	skepv1.UnimplementedNetworksServer
	t       testing.TB
	calls   chan *call
	net     *bufconn.Listener
	mu      sync.Mutex // guards what follows
	results []bool     // what connections were reported as
}

// call is the stream of a node. Its first request has been read.
type call struct {
	grpc.BidiStreamingServer[skepv1.FollowRequest, skepv1.FollowResponse]
	t      testing.TB
	first  *skepv1.FollowRequest
	result chan error // the result of the stream
}

func newManager(t testing.TB) *manager {
	m := &manager{t: t, calls: make(chan *call), net: bufconn.Listen(1 << 16)}
	server := grpc.NewServer()
	skepv1.RegisterNetworksServer(server, m)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(m.net) })
	t.Cleanup(func() {
		server.Stop()
		serving.Wait()
	})
	return m
}

func (m *manager) Follow(stream grpc.BidiStreamingServer[skepv1.FollowRequest, skepv1.FollowResponse]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	c := &call{stream, m.t, first, make(chan error, 1)}
	select {
	case m.calls <- c:
	case <-stream.Context().Done():
		return nil
	}
	select {
	case err := <-c.result:
		return err
	case <-stream.Context().Done():
		return nil
	}
}

// send sends a message, and returns the versions in the node's response.
func (c *call) send(r *skepv1.FollowResponse) map[string]uint64 {
	c.t.Helper()
	must(c.t, c.Send(r))
	answer, err := c.Recv()
	must(c.t, err)
	return answer.GetVersions()
}

func (m *manager) connect(context.Context) (*grpc.ClientConn, func(bool), error) {
	conn, err := grpc.NewClient("passthrough:manager", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return m.net.DialContext(ctx) }))
	return conn, func(good bool) {
		_ = conn.Close()
		m.mu.Lock()
		defer m.mu.Unlock()
		m.results = append(m.results, good)
	}, err
}

// follower is a Client that runs.
type follower struct {
	*Client
	applied chan map[string]int // members by network that has changed; -1 for one that is gone
	stop    func()
}

func follow(t testing.TB, cfg Config) *follower {
	f := &follower{applied: make(chan map[string]int, 1000)}
	cfg.Apply = func(s State, changed []string) {
		all := map[string]int{}
		for _, id := range changed {
			if all[id] = -1; s[id] != nil {
				all[id] = len(s[id].Members)
			}
		}
		f.applied <- all
	}
	f.Client = New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f.Run(ctx) })
	f.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(f.stop)
	return f
}

var errUnreachable = errors.New("unreachable")

func unreachable(context.Context) (*grpc.ClientConn, func(bool), error) {
	return nil, nil, errUnreachable
}
