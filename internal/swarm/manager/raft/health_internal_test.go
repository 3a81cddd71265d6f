package raft

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestHealth_allMembersLearnOfADiskThatFailsWhileItsMemberAnswers(t *testing.T) {
	w := newSimulation(t, 1, 3)
	leader := w.awaitLeader()
	failing := w.node(leader.id%3 + 1)
	for _, hasFailed := range []bool{false, true, false} {
		failing.core.hasFailedDisk = hasFailed
		w.run(1000)
		for _, r := range w.nodes {
			failed := r.core.failedMembers()
			if failed[failing.id] != hasFailed || len(failed) > 1 {
				t.Errorf("with a failed disk: %t, member %d lists %v", hasFailed, r.id, failed)
			}
		}
		if hasFailed && leader.core.transferTarget() == failing.id {
			t.Error("the leader would hand over to that member")
		}
	}
}

func TestHealth_followersLearnOfAMemberThatTheLeaderDoesNotHear(t *testing.T) {
	w := newSimulation(t, 1, 3)
	leader := w.awaitLeader()
	silent := leader.id%3 + 1
	w.cut[[2]uint64{silent, leader.id}] = true
	w.run(3000)
	if third := w.node(silent%3 + 1); !third.core.hasFailed(silent) {
		t.Error("the third member still counts it")
	}
}

func TestHealth_aDiskCountsOnlyWhileItsProbesSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &memoryDisk{}
		n := &Node{cfg: Config{Log: disk}, logger: slog.New(slog.DiscardHandler)}
		n.diskProbed.Store(new(time.Now()))
		ctx, cancel := context.WithCancel(t.Context())
		var probing sync.WaitGroup
		defer probing.Wait()
		defer cancel()
		probing.Go(func() { n.probeDisk(ctx) })
		for _, failure := range []error{nil, errors.New("input/output error"), nil} {
			disk.fail(failure)
			synctest.Sleep(maxUnproven + time.Second)
			if got := n.hasFailedDisk(); got != (failure != nil) {
				t.Errorf("with the error %v, the disk has failed: %t", failure, got)
			}
		}
	})
}

func TestHealth_aFollowerTakesTheLeadersWordOverAnOldFailureOfItsOwn(t *testing.T) {
	const formerLeader = 1
	if following := (&coreStatus{leaderActive: true}); !following.isReachable(formerLeader, true) {
		t.Error("a member that the leader hears is unreachable")
	}
	if leaderless := (&coreStatus{}); leaderless.isReachable(formerLeader, true) {
		t.Error("without a leader, a lost member is reachable")
	}
}
