package rpc_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func TestForward_byADemotedManagerSendsTheCallerElsewhere(t *testing.T) {
	s := newSwarm(t)
	leader, demoted := s.member("leader"), s.member("demoted")
	s.setLeaderTo(demoted, leader)
	conn := s.dial(demoted, s.identity("w1", "ours", worker))
	_, err := swarmv1.NewDispatcherClient(conn).Heartbeat(within(t), &swarmv1.HeartbeatRequest{})
	if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "use another one") {
		t.Errorf("a call of a worker: got %v", err)
	}
	// Its own agent must still reach the leader, to learn the new role.
	_, err = swarmv1.NewDispatcherClient(demoted.local).Heartbeat(within(t), &swarmv1.HeartbeatRequest{})
	check(t, "its own call", err, codes.OK)
}

func TestForward_reconnectsIfTheLeaderRefusesAnOlderCertificate(t *testing.T) {
	s := newSwarm(t)
	var first atomic.Pointer[ca.Peer]
	leader := s.member("leader", func(cfg *rpc.ServerConfig) {
		cfg.Superseded = func(p *ca.Peer) bool {
			first.CompareAndSwap(nil, p)
			return p == first.Load()
		}
	})
	follower := s.member("follower")
	s.setLeaderTo(follower, leader)
	_, err := swarmv1.NewControlClient(follower.local).GetNode(within(t), &swarmv1.GetNodeRequest{})
	check(t, "GetNode", err, codes.OK)
}

func TestRecheck_letsNoFurtherMessageOfARevokedStreamPass(t *testing.T) {
	s := newSwarm(t)
	var demoted atomic.Bool
	leader := s.member("leader", func(cfg *rpc.ServerConfig) {
		cfg.Demoted = func(string) bool { return demoted.Load() }
	})
	follower := s.member("follower")
	s.setLeaderTo(follower, leader)
	begun := make(chan struct{})
	leader.onPublish = func() { close(begun) }
	stream, err := swarmv1.NewLogBrokerClient(s.dial(follower, s.identity("w1", "ours", worker))).PublishLogs(within(t))
	if err != nil {
		t.Fatal(err)
	}
	<-begun
	demoted.Store(true)
	leader.server.Recheck()
	_ = stream.Send(&swarmv1.PublishLogsMessage{}) // the service is waiting for it
	check(t, "PublishLogs", stream.RecvMsg(&swarmv1.PublishLogsResponse{}), codes.Unavailable)
}
