package roles

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

const (
	manager = swarmv1.NodeRole_MANAGER
	worker  = swarmv1.NodeRole_WORKER
)

func node(id string, role, desired swarmv1.NodeRole) *swarmv1.Node {
	return &swarmv1.Node{Id: id, Role: role, Spec: &swarmv1.NodeSpec{DesiredRole: desired}}
}

func member(id uint64, answers bool) *swarmv1.ManagerStatus {
	m := &swarmv1.ManagerStatus{RaftId: id, Reachability: swarmv1.RaftMemberStatus_UNREACHABLE}
	if answers {
		m.Reachability = swarmv1.RaftMemberStatus_REACHABLE
	}
	return m
}

func answers(m *swarmv1.ManagerStatus) bool {
	return m.GetReachability() == swarmv1.RaftMemberStatus_REACHABLE
}

type members = map[string]*swarmv1.ManagerStatus

// tester is implemented by testing.T and rapid.T.
type tester interface {
	Helper()
	Fatal(args ...any)
	Context() context.Context
}

func create[T store.Object](t tester, s *store.Store, objects ...T) {
	t.Helper()
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		for _, o := range objects {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// fakeRaft removes members like the real one: one by one, and only if the quorum is kept.
type fakeRaft struct {
	mu      sync.Mutex // guards the fields below
	members members
	leader  string
	fail    error // of the next removals
	tries   int
}

func (r *fakeRaft) Managers() map[string]*swarmv1.ManagerStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.members)
}

func (r *fakeRaft) join(id string, raftID uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.members = maps.Clone(r.members)
	r.members[id] = member(raftID, true)
}

func (r *fakeRaft) Remove(_ context.Context, raftID uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tries++
	if r.fail != nil {
		return r.fail
	}
	left := maps.Clone(r.members)
	maps.DeleteFunc(left, func(_ string, m *swarmv1.ManagerStatus) bool { return m.GetRaftId() == raftID })
	if left[r.leader] == nil {
		return errors.New("the leader cannot remove itself")
	}
	if !majority(left) {
		return errors.New("this would lose the quorum")
	}
	r.members = left
	return nil
}

func (r *fakeRaft) Transfer(context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(r.members)) {
		if id != r.leader && answers(r.members[id]) {
			r.leader = id
			return nil
		}
	}
	return errors.New("no other member can lead")
}

func majority(all members) bool {
	up := 0
	for _, m := range all {
		if answers(m) {
			up++
		}
	}
	return up >= len(all)/2+1
}
