package agent

import (
	"context"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// heartbeatServer answers heartbeats on streams, except that it ends the first one with firstErr.
type heartbeatServer struct {
	skepv1.UnimplementedHeartbeatsServer
	swarmv1.UnimplementedDispatcherServer
	firstErr       error
	streams, calls atomic.Int32
}

func (s *heartbeatServer) Exchange(stream skepv1.Heartbeats_ExchangeServer) (err error) {
	if s.streams.Add(1) == 1 {
		err = s.firstErr
	}
	for err == nil {
		if _, err = stream.Recv(); err == nil {
			err = stream.Send(&skepv1.ExchangeResponse{})
		}
	}
	return err
}

func (s *heartbeatServer) Heartbeat(context.Context, *swarmv1.HeartbeatRequest) (*swarmv1.HeartbeatResponse, error) {
	s.calls.Add(1)
	return &swarmv1.HeartbeatResponse{}, nil
}

// connect returns a function that sends one heartbeat to s.
func (s *heartbeatServer) connect(t testing.TB) (send func()) {
	server, pipe := grpc.NewServer(), rpc.NewPipe()
	skepv1.RegisterHeartbeatsServer(server, s)
	swarmv1.RegisterDispatcherServer(server, s)
	go func() { _ = server.Serve(pipe) }()
	conn, err := pipe.Connect()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(); server.Stop() })
	client := heartbeatClient{conn: conn}
	return func() {
		if _, err := client.send(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestHeartbeatClient_usesCallsOnlyWhileThereIsNoStream(t *testing.T) {
	for code, want := range map[codes.Code][2]int32{codes.OK: {1, 0}, codes.Unavailable: {2, 1}, codes.Unimplemented: {1, 5}} {
		s := &heartbeatServer{firstErr: status.Error(code, "injected by the test")}
		send := s.connect(t)
		for range 5 {
			send()
		}
		if got := [2]int32{s.streams.Load(), s.calls.Load()}; got != want {
			t.Errorf("first stream %v: got %v streams and calls, want %v", code, got, want)
		}
	}
}

// Both sides of one heartbeat, without TLS.
func BenchmarkHeartbeat(b *testing.B) {
	send := new(heartbeatServer).connect(b)
	send()
	for b.Loop() {
		send()
	}
}
