package rpc_test

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca/catest"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func TestForward_sendsTheCallersIdentity(t *testing.T) {
	s := newSwarm(t)
	leader, follower := s.member("leader"), s.member("follower")
	s.setLeaderTo(follower, leader)
	anonymous, err := catest.JoiningTLS(s.root.Bundle())
	if err != nil {
		t.Fatal(err)
	}
	nobody, err := rpc.Dial(follower.addr, anonymous)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = nobody.Close() }()
	for _, c := range []struct {
		name string
		conn *grpc.ClientConn
		want rpc.Caller
	}{
		{"nobody", nobody, rpc.Caller{Anonymous: true, ForwardedBy: "follower"}},
		{"a worker", s.dial(follower, s.identity("w1", "ours", worker)), rpc.Caller{NodeID: "w1", ClusterID: "ours", Role: worker, ForwardedBy: "follower"}},
		{"another manager", s.dial(follower, s.identity("m3", "ours", manager)), rpc.Caller{NodeID: "m3", ClusterID: "ours", Role: manager, ForwardedBy: "follower"}},
		{"the follower itself", follower.local, rpc.Caller{NodeID: "follower", ClusterID: "ours", Role: manager, ForwardedBy: "follower"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, err := swarmv1.NewCAClient(c.conn).GetRootCACertificate(within(t), &swarmv1.GetRootCACertificateRequest{})
			if err != nil || string(r.GetCertificate()) != "leader" {
				t.Fatalf("response from %s, %v", r.GetCertificate(), err)
			}
			got := leader.takeCallers()
			if len(got) != 1 {
				t.Fatalf("%d calls arrived", len(got))
			}
			if host, _, err := net.SplitHostPort(got[0].Addr); err != nil || host != "127.0.0.1" {
				t.Errorf("the leader sees the caller's address %q, want one of 127.0.0.1", got[0].Addr)
			}
			if (got[0].Certificate == "") != c.want.Anonymous {
				t.Errorf("the leader sees the certificate %q", got[0].Certificate)
			}
			got[0].Addr, got[0].Certificate = "", ""
			if got[0] != c.want {
				t.Errorf("got %+v, want %+v", got[0], c.want)
			}
			if wrong := follower.takeCallers(); len(wrong) != 0 {
				t.Errorf("the follower handled the call, too")
			}
		})
	}
}

func TestForward_passesStreamsBothWays(t *testing.T) {
	s := newSwarm(t)
	leader, follower := s.member("leader"), s.member("follower")
	s.setLeaderTo(follower, leader)
	conn := s.dial(follower, s.identity("w1", "ours", worker))
	ctx, cancel := context.WithCancel(within(t))
	defer cancel()
	down, err := swarmv1.NewDispatcherClient(conn).Session(ctx, &swarmv1.SessionRequest{SessionId: "s"})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if r, err := down.Recv(); err != nil || r.GetSessionId() != "leader s" {
			t.Fatalf("got %v, %v", r, err)
		}
	}
	up, err := swarmv1.NewLogBrokerClient(conn).PublishLogs(within(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, last := range []bool{false, false, true} {
		if err := up.Send(&swarmv1.PublishLogsMessage{Close: last}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := up.CloseAndRecv(); err != nil {
		t.Error(err)
	}
	// Cancelling the call ends the leader's side too.
	cancel()
	if _, err := down.Recv(); status.Code(err) != codes.Canceled {
		t.Errorf("got %v", err)
	}
}

func TestForward_returnsErrorsUnchanged(t *testing.T) {
	s := newSwarm(t)
	leader, follower := s.member("leader"), s.member("follower")
	s.setLeaderTo(follower, leader)
	for _, code := range []codes.Code{codes.NotFound, codes.Unavailable, codes.Canceled} {
		want := status.Error(code, "just so")
		times := 0
		leader.onRead = func(context.Context) error { times++; return want }
		_, err := swarmv1.NewControlClient(follower.local).GetNode(within(t), &swarmv1.GetNodeRequest{})
		if status.Code(err) != code || status.Convert(err).Message() != "just so" || times != 1 {
			t.Errorf("got %v after %d calls", err, times)
		}
	}
}

func TestForward_waitsForAnElection(t *testing.T) {
	s := newSwarm(t)
	leader, follower := s.member("leader"), s.member("follower")
	conn := s.dial(leader, follower.identity)
	asked := 0
	follower.setLeader(func() (*grpc.ClientConn, bool, error) {
		if asked++; asked < 4 {
			return nil, false, errNoLeader
		}
		return conn, false, nil
	})
	if _, err := swarmv1.NewControlClient(follower.local).UpdateNode(within(t), &swarmv1.UpdateNodeRequest{}); err != nil {
		t.Error(err)
	}
}

func TestForward_failsWithoutALeader(t *testing.T) {
	s := newSwarm(t)
	soon := func(c *rpc.ServerConfig) { c.LeaderWait = 30 * time.Millisecond }
	dead, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = dead.Close()
	for _, c := range []struct {
		name  string
		leads func(*member)
	}{
		{"when no leader is known", func(m *member) {
			m.setLeader(func() (*grpc.ClientConn, bool, error) { return nil, false, errNoLeader })
		}},
		{"when the leader has just crashed", func(m *member) {
			conn := s.dial(&member{addr: dead.Addr().String()}, m.identity)
			m.setLeader(func() (*grpc.ClientConn, bool, error) { return conn, false, nil })
		}},
		{"when the connection to it is closed", func(m *member) {
			conn := s.dial(m, m.identity)
			_ = conn.Close()
			m.setLeader(func() (*grpc.ClientConn, bool, error) { return conn, false, nil })
		}},
		{"when the other manager has stepped down", func(m *member) {
			other := s.member("other", soon)
			other.setLeader(func() (*grpc.ClientConn, bool, error) { return nil, false, errNoLeader })
			s.setLeaderTo(m, other)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := s.member("m", soon)
			c.leads(m)
			_, err := swarmv1.NewControlClient(m.local).UpdateNode(within(t), &swarmv1.UpdateNodeRequest{})
			if !errors.Is(err, rpc.ErrNoLeader) && status.Convert(err).Message() != status.Convert(rpc.ErrNoLeader).Message() {
				t.Errorf("got %v", err)
			}
			check(t, "UpdateNode", err, codes.Unavailable)
		})
	}
}

func TestForward_neverForwardsTwiceButFindsTheNewLeader(t *testing.T) {
	s := newSwarm(t)
	leader, former, follower := s.member("leader"), s.member("former"), s.member("follower")
	s.setLeaderTo(former, leader)
	toFormer, toLeader := s.dial(former, follower.identity), s.dial(leader, follower.identity)
	asked := 0
	follower.setLeader(func() (*grpc.ClientConn, bool, error) {
		if asked++; asked < 3 {
			return toFormer, false, nil
		}
		return toLeader, false, nil
	})
	if _, err := swarmv1.NewControlClient(follower.local).UpdateNode(within(t), &swarmv1.UpdateNodeRequest{}); err != nil {
		t.Error(err)
	}
	if got := leader.takeCallers(); len(got) != 1 || got[0].ForwardedBy != "follower" {
		t.Errorf("the leader received %+v", got)
	}
}

func TestForward_handlesTheCallLocallyOnceItLeads(t *testing.T) {
	s := newSwarm(t)
	former, heir := s.member("former"), s.member("heir")
	former.setLeader(func() (*grpc.ClientConn, bool, error) { return nil, false, errNoLeader })
	conn := s.dial(former, heir.identity)
	asked := 0
	heir.setLeader(func() (*grpc.ClientConn, bool, error) {
		asked++
		return conn, asked > 1, nil
	})
	r, err := swarmv1.NewControlClient(heir.local).GetNode(within(t), &swarmv1.GetNodeRequest{NodeId: "w1"})
	if err != nil || r.GetNode().GetId() != "w1" || len(heir.takeCallers()) != 1 {
		t.Errorf("got %v, %v", r, err)
	}
}

// The leader crashes while it handles a call.
func TestForward_retriesOnlyIdempotentCalls(t *testing.T) {
	s := newSwarm(t)
	for _, c := range []struct {
		name string
		ask  func(context.Context, swarmv1.ControlClient) error
		want func(error) bool
	}{
		{"a question", func(ctx context.Context, client swarmv1.ControlClient) error {
			_, err := client.GetNode(ctx, &swarmv1.GetNodeRequest{})
			return err
		}, func(err error) bool { return err == nil }},
		{"a change", func(ctx context.Context, client swarmv1.ControlClient) error {
			_, err := client.UpdateNode(ctx, &swarmv1.UpdateNodeRequest{})
			return err
		}, func(err error) bool {
			return status.Code(err) == codes.Unavailable && strings.Contains(err.Error(), "may have been done or not")
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			leader, heir, follower := s.member("leader"), s.member("heir"), s.member("follower")
			var dying atomic.Bool
			die := func(ctx context.Context) error {
				dying.Store(true)
				go leader.server.Stop()
				<-ctx.Done()
				return ctx.Err()
			}
			leader.onRead, leader.onWrite = die, die
			toLeader, toHeir := s.dial(leader, follower.identity), s.dial(heir, follower.identity)
			follower.setLeader(func() (*grpc.ClientConn, bool, error) {
				if dying.Load() {
					return toHeir, false, nil
				}
				return toLeader, false, nil
			})
			if err := c.ask(within(t), swarmv1.NewControlClient(follower.local)); !c.want(err) {
				t.Errorf("got %v", err)
			}
		})
	}
}

// A worker must not conclude from the error that it was removed itself.
func TestForward_ofARemovedManagerReturnsUnavailable(t *testing.T) {
	s := newSwarm(t)
	leader, follower := s.member("leader"), s.member("removed")
	s.setLeaderTo(follower, leader)
	_, err := swarmv1.NewDispatcherClient(s.dial(follower, s.identity("w1", "ours", worker))).Heartbeat(within(t), &swarmv1.HeartbeatRequest{})
	check(t, "Heartbeat", err, codes.Unavailable)
}

func TestForward_endsSessionsOfALostLeader(t *testing.T) {
	s := newSwarm(t)
	leader, follower := s.member("leader"), s.member("follower")
	s.setLeaderTo(follower, leader)
	stream, err := swarmv1.NewDispatcherClient(follower.local).Session(within(t), &swarmv1.SessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); err != nil {
		t.Fatal(err)
	}
	leader.server.Stop()
	for err == nil {
		_, err = stream.Recv()
	}
	if errors.Is(err, io.EOF) {
		t.Error("the session ended without an error")
	}
	check(t, "Session", err, codes.Unavailable)
}

// A leader that was switched off closes no connections.
func TestForward_leavesAnUnresponsiveLeaderForTheNewOne(t *testing.T) {
	s := newSwarm(t)
	leader, heir, follower := s.member("leader"), s.member("heir"), s.member("follower")
	asked := make(chan struct{})
	leader.onRead = func(ctx context.Context) error {
		close(asked)
		<-ctx.Done()
		return ctx.Err()
	}
	s.setLeaderTo(follower, leader)
	toHeir := s.dial(heir, follower.identity)
	go func() {
		<-asked
		follower.setLeader(func() (*grpc.ClientConn, bool, error) { return toHeir, false, nil })
	}()
	if _, err := swarmv1.NewControlClient(follower.local).GetNode(within(t), &swarmv1.GetNodeRequest{}); err != nil {
		t.Error(err)
	}
	if len(heir.takeCallers()) != 1 {
		t.Error("the new leader received no call")
	}
}
