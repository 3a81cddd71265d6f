package raft

import (
	"slices"
	"testing"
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
