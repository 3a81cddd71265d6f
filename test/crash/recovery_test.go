package crash_test

import (
	"context"
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
)

// words appends n words to a list sequentially, and returns the expected list.
func words(ctx context.Context, t *testing.T, s *swarm, list string, n int) string {
	t.Helper()
	c := &clients{swarm: s, begin: time.Now()}
	for {
		c.append(ctx, 0, request{list: list, word: "word "})
		if ctx.Err() != nil {
			t.Fatal("no leader")
		}
		// On a busy machine the leader may change, which leaves an outcome unknown.
		if len(c.history) >= n {
			if a := c.history[len(c.history)-1].Output.(answer); !a.unknown {
				return a.text
			}
		}
	}
}

// mustHave starts a single manager, and checks that it has the list and accepts changes.
func mustHave(ctx context.Context, t *testing.T, m *manager, list, want string) {
	t.Helper()
	if err := m.boot(false); err != nil {
		t.Fatal(err)
	}
	words(ctx, t, m.swarm, "new", 1)
	if got := final(m.now.Load().store.View(), list); got != want {
		t.Errorf("the list is %q, want %q", got, want)
	}
	if members := m.now.Load().node.Status().Members; len(members) != 1 || members[0].NodeID != m.name {
		t.Errorf("the members are %v", members)
	}
}

func TestRecovery_keepsAcknowledgedChangesOfALostLeader(t *testing.T) {
	s := newSwarm(t, 1)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	want := words(ctx, t, s, "list", 70)
	leader := s.leader(ctx)
	// All managers lose power, and the leader also its disk. The most advanced follower has all
	// acknowledged changes, although it may not know yet that they are committed.
	var best *manager
	var most [2]uint64
	for _, m := range s.managers {
		lost := m.now.Load() == leader
		m.powerCut()
		state, err := raftlog.Read(m.log())
		if err != nil {
			t.Fatal(err)
		}
		has := [2]uint64{state.Snapshot.GetMetadata().GetTerm(), state.Snapshot.GetMetadata().GetIndex()}
		if n := len(state.Entries); n > 0 {
			has = [2]uint64{state.Entries[n-1].GetTerm(), state.Entries[n-1].GetIndex()}
		}
		if !lost && slices.Compare(has[:], most[:]) > 0 {
			best, most = m, has
		}
	}
	r, err := raftlog.NewRecovery(best.log(), "")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s", r)
	if err := r.Apply(); err != nil {
		t.Error(err)
	}
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	mustHave(ctx, t, best, "list", want)
}

func TestRestore_createsANewSwarmWithTheOldStore(t *testing.T) {
	s := newSwarm(t, 1)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	m, state := s.managers[0], &raftlog.State{}
	for state.Snapshot == nil {
		words(ctx, t, s, "list", 20)
		var err error
		if state, err = raftlog.Read(m.log()); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range s.managers {
		m.powerCut()
	}
	m.folder = "restored"
	m.me = &swarmv1.RaftMember{RaftId: 99, NodeId: m.name, Addr: m.name}
	if err := raftlog.Restore(m.log(), m.me, state.Snapshot); err != nil {
		t.Fatal(err)
	}
	if err := m.boot(false); err != nil {
		t.Fatal(err)
	}
	old := final(m.now.Load().store.View(), "list")
	m.powerCut()
	if old == "" {
		t.Error("the restored store is empty")
	}
	mustHave(ctx, t, m, "list", old)
}
