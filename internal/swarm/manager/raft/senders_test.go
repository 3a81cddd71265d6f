package raft

import (
	"context"
	"log/slog"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// senderCheck is a member that does not run, with a status that the test chooses.
type senderCheck struct {
	*Node
	known bool // the result of KnownCertificate
}

func newSenderCheck(named ...*swarmv1.RaftMember) *senderCheck {
	c := &senderCheck{}
	c.Node = &Node{cfg: Config{
		Store: store.New(), Members: named, KnownCertificate: func(context.Context) bool { return c.known },
	}}
	return c
}

func (c *senderCheck) admits(s *coreStatus, from uint64, nodeID string) bool {
	c.status.Store(s)
	ctx := rpc.WithCaller(context.Background(), rpc.Caller{NodeID: nodeID, Certificate: "sum"})
	return c.checkSender(ctx, s, from) == nil
}

func withMembers(members ...*swarmv1.RaftMember) *configuration {
	return newConfiguration(&swarmv1.ClusterSnapshot{Members: members}, nil)
}

func TestCheckSender_ofAJoiningMemberAdmitsTheMembersThatJoinHasNamed(t *testing.T) {
	c := newSenderCheck(&swarmv1.RaftMember{RaftId: 1, NodeId: "leader"})
	empty := &coreStatus{config: withMembers()}
	if c.admits(empty, 1, "lost") || c.admits(empty, 2, "lost") {
		t.Error("another node is admitted")
	}
	if !c.admits(empty, 1, "leader") {
		t.Error("the leader is refused")
	}
	if !c.admits(&coreStatus{config: withMembers(), leaderless: true}, 3, "later") {
		t.Error("a manager that has joined later is refused, although the named ones are silent")
	}
}

func TestCheckSender_keepsAdmittingTheLeaderWhileOlderStatesAreReplayed(t *testing.T) {
	c := newSenderCheck()
	old := withMembers(&swarmv1.RaftMember{RaftId: 1, NodeId: "founder"})
	if !c.admits(&coreStatus{config: old}, 2, "leader") {
		t.Fatal("an unknown leader is refused")
	}
	c.known = true // the replay has reached a time at which the leader was a worker
	following := &coreStatus{config: old, leader: 2, leaderActive: true}
	if !c.admits(following, 2, "leader") || !c.MayPredate("leader", "sum") {
		t.Error("the leader is refused")
	}
	if c.admits(following, 2, "lost") || c.MayPredate("leader", "forged") {
		t.Error("another node is admitted as the leader")
	}
}

// Its state may be too old to know the next leader's certificate, which it accepts only while it is leaderless.
func TestCore_becomesLeaderlessIfItsLeaderFailsBeforeItsLogAddsIt(t *testing.T) {
	log, err := newMemoryLog(&raftpb.HardState{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	old := withMembers(&swarmv1.RaftMember{RaftId: 1, NodeId: "founder"})
	c, err := newCore(3, defaultElection, log, 0, old, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	heartbeat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(3)), Term: new(uint64(7))}
	for range 5 * defaultElection {
		c.step(heartbeat)
		c.tick(false)
	}
	if c.leaderless() {
		t.Fatal("it is leaderless while its leader sends heartbeats")
	}
	for range 5 * defaultElection {
		c.tick(false)
	}
	if !c.leaderless() {
		t.Error("it still counts on a leader that has been silent for five election timeouts")
	}
}
