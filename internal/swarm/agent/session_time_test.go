package agent_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// idleManager keeps all streams open, and counts those for logs.
type idleManager struct {
	swarmv1.UnimplementedDispatcherServer
	swarmv1.UnimplementedLogBrokerServer
	hostnames  chan string
	logStreams atomic.Int32
}

func (m *idleManager) Session(r *swarmv1.SessionRequest, stream swarmv1.Dispatcher_SessionServer) error {
	m.hostnames <- r.GetDescription().GetHostname()
	err := stream.Send(&swarmv1.SessionMessage{SessionId: "s"})
	<-stream.Context().Done()
	return err
}

func (*idleManager) Heartbeat(context.Context, *swarmv1.HeartbeatRequest) (*swarmv1.HeartbeatResponse, error) {
	return &swarmv1.HeartbeatResponse{Period: durationpb.New(time.Second)}, nil
}

func (*idleManager) Assignments(_ *swarmv1.AssignmentsRequest, stream swarmv1.Dispatcher_AssignmentsServer) error {
	<-stream.Context().Done()
	return nil
}

func (m *idleManager) ListenSubscriptions(_ *swarmv1.ListenSubscriptionsRequest, stream swarmv1.LogBroker_ListenSubscriptionsServer) error {
	m.logStreams.Add(1)
	<-stream.Context().Done()
	return nil
}

func TestAgent_keepsItsLogStreamsWhenItsDescriptionChanges(t *testing.T) {
	identity := newSwarm(t).identity("m1", swarmv1.NodeRole_MANAGER)
	synctest.Test(t, func(t *testing.T) {
		m := &idleManager{hostnames: make(chan string, 10)}
		server, pipe := rpc.NewLocalServer(rpc.ServerConfig{Identity: identity}), rpc.NewPipe()
		swarmv1.RegisterDispatcherServer(server, m)
		swarmv1.RegisterLogBrokerServer(server, m)
		var version atomic.Int32
		a := agent.New(agent.Config{
			Connect: func(context.Context) (*grpc.ClientConn, func(bool), error) {
				conn, err := pipe.Connect()
				return conn, func(bool) { _ = conn.Close() }, err
			},
			Describe: func(context.Context) (*swarmv1.NodeDescription, error) {
				return &swarmv1.NodeDescription{Hostname: fmt.Sprint(version.Load())}, nil
			},
			Messages: func(*swarmv1.SessionMessage) {},
			Executor: sim.New(sim.Timing{}),
		})
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { _ = server.Serve(pipe) })
		running.Go(func() { _ = a.Run(ctx) })
		for _, want := range []string{"0", "1", "2"} {
			if got := <-m.hostnames; got != want {
				t.Errorf("got the hostname %s, want %s", got, want)
			}
			version.Add(1)
		}
		synctest.Wait()
		if n := m.logStreams.Load(); n != 1 {
			t.Errorf("the node opened %d streams for logs, want 1", n)
		}
		stop()
		server.Stop()
		running.Wait()
	})
}
