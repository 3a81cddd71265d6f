// Package storetest provides a store for tests that leads and commits at once.
package storetest

import (
	"iter"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// New returns the store of a single manager without Raft. It has no goroutines. To end its
// leadership, call Follow.
//
// When the test ends, the store is compared with that of a second manager. The test fails if they
// differ, because then it has modified stored objects.
func New(t testing.TB) *store.Store {
	t.Helper()
	return Observed(t, func(*swarmv1.InternalRaftRequest) {})
}

// Observed is like New, and calls observe with each transaction just before it is committed.
func Observed(t testing.TB, observe func(*swarmv1.InternalRaftRequest)) *store.Store {
	t.Helper()
	s := store.New()
	a := &singleManager{observe: observe}
	if _, measured := t.(*testing.B); !measured {
		a.follower = store.New()
		t.Cleanup(func() { a.compare(t, s.View()) })
	}
	s.Lead(a, 0)
	return s
}

// singleManager is a Proposer that commits everything at once.
type singleManager struct {
	observe func(*swarmv1.InternalRaftRequest)

	mu       sync.Mutex
	index    uint64
	follower *store.Store
	err      error
}

func (a *singleManager) Propose(req *swarmv1.InternalRaftRequest, done func(uint64, error)) {
	a.mu.Lock()
	a.index++
	index := a.index
	if a.follower != nil && a.err == nil {
		a.err = a.replicate(index, req)
	}
	a.mu.Unlock()
	a.observe(req)
	done(index, nil)
}

func (a *singleManager) replicate(index uint64, req *swarmv1.InternalRaftRequest) error {
	entry, err := proto.Marshal(req)
	if err != nil {
		return err
	}
	copied, err := new(store.Decoder).Decode(entry)
	if err != nil {
		return err
	}
	return a.follower.Apply(index, copied)
}

func (a *singleManager) compare(t testing.TB, v *store.View) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.err != nil {
		t.Errorf("another manager could not apply the changes of this test: %v", a.err)
		return
	}
	other := a.follower.View()
	if other.Version() != v.Version() {
		return // the test has restored the store, or applied entries itself
	}
	same(t, v.Nodes.All(), other.Nodes.Get)
	same(t, v.Services.All(), other.Services.Get)
	same(t, v.Tasks.All(), other.Tasks.Get)
	same(t, v.Networks.All(), other.Networks.Get)
	same(t, v.Clusters.All(), other.Clusters.Get)
	same(t, v.Secrets.All(), other.Secrets.Get)
	same(t, v.Configs.All(), other.Configs.Get)
	same(t, v.Resources.All(), other.Resources.Get)
	same(t, v.Extensions.All(), other.Extensions.Get)
	same(t, v.Volumes.All(), other.Volumes.Get)
}

func same[T store.Object](t testing.TB, all iter.Seq[T], other func(id string) T) {
	for o := range all {
		if stored := other(o.GetId()); !proto.Equal(o, stored) {
			t.Errorf("%T %s was modified after it was stored: replace the nested messages of a store.Copy, or use proto.Clone\nstored: %v\n   now: %v", o, o.GetId(), stored, o)
		}
	}
}
