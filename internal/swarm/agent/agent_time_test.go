package agent_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// unresponsiveManager stops responding after three heartbeats.
type unresponsiveManager struct {
	swarmv1.UnimplementedDispatcherServer
	began chan time.Time
	beats atomic.Int32
	last  time.Time
}

func (m *unresponsiveManager) Session(_ *swarmv1.SessionRequest, stream grpc.ServerStreamingServer[swarmv1.SessionMessage]) error {
	m.began <- time.Now()
	if err := stream.Send(&swarmv1.SessionMessage{SessionId: "s"}); err != nil {
		return err
	}
	<-stream.Context().Done()
	return nil
}

func (m *unresponsiveManager) Heartbeat(ctx context.Context, _ *swarmv1.HeartbeatRequest) (*swarmv1.HeartbeatResponse, error) {
	if m.beats.Add(1) > 3 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	m.last = time.Now()
	return &swarmv1.HeartbeatResponse{Period: durationpb.New(time.Second)}, nil
}

func TestAgent_leavesAnUnresponsiveManagerBeforeItsNodeIsDown(t *testing.T) {
	s := newSwarm(t)
	identity := s.identity("m1", swarmv1.NodeRole_MANAGER)
	synctest.Test(t, func(t *testing.T) {
		m := &unresponsiveManager{began: make(chan time.Time, 10)}
		server, pipe := rpc.NewLocalServer(rpc.ServerConfig{Identity: identity}), rpc.NewPipe()
		swarmv1.RegisterDispatcherServer(server, m)
		var running sync.WaitGroup
		running.Go(func() { _ = server.Serve(pipe) })
		verdicts := make(chan bool, 10)
		a := agent.New(agent.Config{
			Connect: func(context.Context) (*grpc.ClientConn, func(bool), error) {
				conn, err := pipe.Connect()
				return conn, func(good bool) { _ = conn.Close(); verdicts <- good }, err
			},
			Describe: func(context.Context) (*swarmv1.NodeDescription, error) { return &swarmv1.NodeDescription{}, nil },
			Messages: func(*swarmv1.SessionMessage) {},
		})
		ctx, stop := context.WithCancel(t.Context())
		running.Go(func() { _ = a.Run(ctx) })
		<-m.began
		again := <-m.began
		if unheard := again.Sub(m.last); unheard >= 3*time.Second {
			t.Errorf("the node sent no heartbeat for %v", unheard)
		}
		if <-verdicts {
			t.Error("the unresponsive manager was reported as working")
		}
		stop()
		server.Stop()
		running.Wait()
	})
}

func TestAgent_reportsALongOutageUntilItHasASession(t *testing.T) {
	identity := newSwarm(t).identity("m1", swarmv1.NodeRole_MANAGER)
	synctest.Test(t, func(t *testing.T) {
		server, pipe := rpc.NewLocalServer(rpc.ServerConfig{Identity: identity}), rpc.NewPipe()
		swarmv1.RegisterDispatcherServer(server, &unresponsiveManager{began: make(chan time.Time, 10)})
		var running sync.WaitGroup
		running.Go(func() { _ = server.Serve(pipe) })
		var accepted atomic.Bool
		refusal, outages, began := errors.New("bad certificate"), make(chan error, 10), time.Now()
		a := agent.New(agent.Config{
			Connect: func(context.Context) (*grpc.ClientConn, func(bool), error) {
				if !accepted.Load() {
					return nil, nil, refusal
				}
				conn, err := pipe.Connect()
				return conn, func(bool) { _ = conn.Close() }, err
			},
			Describe: func(context.Context) (*swarmv1.NodeDescription, error) { return &swarmv1.NodeDescription{}, nil },
			Messages: func(*swarmv1.SessionMessage) {},
			Outage:   func(err error) { outages <- err },
		})
		ctx, stop := context.WithCancel(t.Context())
		running.Go(func() { _ = a.Run(ctx) })
		err := <-outages
		if took := time.Since(began); !errors.Is(err, refusal) || took < 10*time.Second || took > 20*time.Second {
			t.Errorf("got %v after %v, want the refusal after 10 to 20 s", err, took)
		}
		accepted.Store(true)
		if err := <-outages; err != nil {
			t.Errorf("got %v with a session", err)
		}
		stop()
		server.Stop()
		running.Wait()
	})
}
