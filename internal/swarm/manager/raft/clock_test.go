package raft

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestUnreachable_leaderIsReplacedWithinAnElectionTimeout(t *testing.T) {
	var took []int64
	for seed := range uint64(31) {
		w := newSimulation(t, seed, 3)
		old := w.awaitLeader()
		w.run(1000)
		old.crash()
		w.run(30) // its last messages arrive
		for id := range old.core.config.members {
			w.node(id).core.unreachable(old.id)
		}
		ms := int64(30)
		for ; w.leader() == nil && ms < 10_000; ms += 10 {
			w.run(10)
		}
		took = append(took, ms)
	}
	if slices.Sort(took); took[len(took)/2] > 900 {
		t.Errorf("elections took %v ms, want less than 900 for most", took)
	}
}

func TestUnreachable_countsTheTimeSinceTheLeadersLastMessage(t *testing.T) {
	for silentTicks, wantElection := range map[int]bool{0: false, 5: true} {
		w := newSimulation(t, 1, 3)
		w.run(5000)
		leader := w.awaitLeader()
		follower := w.node(leader.id%3 + 1).core
		follower.step(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &leader.id, To: &follower.me, Term: &leader.core.term})
		for range silentTicks {
			follower.tick(false)
		}
		follower.unreachable(leader.id)
		follower.tick(false)
		if got := follower.leader() == 0; got != wantElection {
			t.Errorf("after %d ticks without a message, the follower stands for election: %v, want %v", silentTicks, got, wantElection)
		}
	}
}

func TestUnreachable_leaderStaysIfOneMemberHasLostIt(t *testing.T) {
	w := newSimulation(t, 1, 3)
	w.run(5000)
	leader := w.awaitLeader()
	term, lost := leader.core.term, w.node(leader.id%3+1)
	w.cut[[2]uint64{leader.id, lost.id}], w.cut[[2]uint64{lost.id, leader.id}] = true, true
	for range 100 {
		lost.core.unreachable(leader.id)
		w.run(100)
	}
	if leader.core.term != term {
		t.Errorf("the leader of term %d was replaced", term)
	}
}

func TestTick_leaderOfManyNodesMayBeBusyForLonger(t *testing.T) {
	for nodes, stays := range map[int]bool{10: false, 1000: true} {
		w := newSimulation(t, 1, 3)
		w.run(5000)
		leader := w.awaitLeader()
		term := leader.core.term
		for id := range leader.core.config.members {
			w.node(id).core.nodes = nodes
			w.cut[[2]uint64{leader.id, id}], w.cut[[2]uint64{id, leader.id}] = true, true
		}
		w.run(2000)
		clear(w.cut)
		w.run(5000)
		if got := w.awaitLeader().core.term == term; got != stays {
			t.Errorf("with %d nodes, the leader has stayed: %v, want %v", nodes, got, stays)
		}
	}
}
