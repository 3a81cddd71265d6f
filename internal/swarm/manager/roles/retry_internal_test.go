package roles

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

func TestRun_retriesWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		create(t, s, node("self", manager, manager), node("m", manager, worker))
		raft := &fakeRaft{
			members: members{"self": member(1, true), "m": member(2, true)},
			leader:  "self",
			fail:    errors.New("not now"),
		}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- New(Config{Store: s, Raft: raft, NodeID: "self"}).Run(ctx) }()

		time.Sleep(10 * time.Minute)
		synctest.Wait()
		raft.mu.Lock()
		if raft.tries < 20 || raft.tries > 25 { // after 1, 2, 4, 8, 16, then every 30 s
			t.Errorf("the member's removal was tried %d times", raft.tries)
		}
		raft.fail = nil
		raft.mu.Unlock()

		time.Sleep(maxRetry)
		synctest.Wait()
		if s.View().Nodes.Get("m").GetRole() != worker {
			t.Error("the node was not demoted after the member could be removed")
		}

		// A member without a node is found although no event refers to it.
		raft.mu.Lock()
		raft.members["stray"] = member(3, true)
		raft.mu.Unlock()
		time.Sleep(checkInterval)
		synctest.Wait()
		if raft.Managers()["stray"] != nil {
			t.Error("a member without a node was not removed")
		}
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

func TestRun_letsAManagerJoinBeforeItIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storetest.New(t)
		create(t, s, node("self", manager, manager), node("late", manager, worker), node("never", manager, worker))
		raft := &fakeRaft{members: members{"self": member(1, true)}, leader: "self"}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- New(Config{Store: s, Raft: raft, NodeID: "self"}).Run(ctx) }()

		time.Sleep(3500 * time.Millisecond)
		synctest.Wait()
		if s.View().Nodes.Get("late").GetRole() != manager {
			t.Error("a manager that is about to join was demoted")
		}
		raft.join("late", 2)
		time.Sleep(30 * time.Second)
		synctest.Wait()
		if len(raft.Managers()) != 1 || s.View().Nodes.Get("late").GetRole() != worker || s.View().Nodes.Get("never").GetRole() != worker {
			t.Errorf("got members %v, nodes %v and %v; want one member and two workers", raft.Managers(), s.View().Nodes.Get("late"), s.View().Nodes.Get("never"))
		}
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}
