package store_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/testing/longtest"
)

// managers have a store each and share one log, whose entries are randomly lost, committed late, or
// committed by another leader.
type managers struct {
	t      *testing.T
	dice   *rand.Rand
	stores []*store.Store
	leader int
	index  uint64
	raft   *fakeRaft // that of the leader
}

// commit applies an entry on all managers. On its proposer it calls done instead, if that is not
// nil.
func (m *managers) commit(data []byte, done func(uint64, error)) {
	m.index++
	for i, s := range m.stores {
		if i == m.leader && done != nil {
			done(m.index, nil)
			continue
		}
		req := &swarmv1.InternalRaftRequest{}
		if err := errors.Join(req.UnmarshalVT(data), s.Apply(m.index, req)); err != nil {
			m.t.Fatal(err)
		}
	}
}

// settle randomly decides about the oldest proposed entry.
func (m *managers) settle() {
	p := m.raft.take()
	switch m.dice.IntN(8) {
	case 0:
		p.done(0, store.ErrNotLeader)
	case 1:
		p.done(0, errors.New("lost"))
	case 2: // it only seemed to be lost
		p.done(0, errors.New("unknown"))
		m.commit(p.data, nil)
	default:
		m.commit(p.data, p.done)
	}
}

// elect ends a leadership term. Its proposed entries are randomly lost or committed, in any order.
func (m *managers) elect() {
	m.stores[m.leader].Follow()
	m.raft.mu.Lock()
	left := m.raft.pending
	m.raft.pending = nil
	m.raft.closed = true
	m.raft.mu.Unlock()
	for _, p := range left {
		p.done(0, errors.New("deposed"))
		if m.dice.IntN(2) == 0 {
			m.commit(p.data, nil)
		}
	}
	m.leader = m.dice.IntN(len(m.stores))
	m.lead()
}

func (m *managers) lead() {
	m.raft = &fakeRaft{hold: true, arrived: make(chan struct{}, 10_000)}
	m.stores[m.leader].Lead(m.raft, m.index)
}

func TestStores_stayIdenticalWhenEntriesAreLost(t *testing.T) {
	made := 0
	for seed := range longtest.Seeds(t, 10, 1000) {
		m := &managers{t: t, dice: rand.New(rand.NewPCG(seed, 0)), stores: []*store.Store{store.New(), store.New(), store.New()}}
		m.lead()
		var all sync.WaitGroup
		var mu sync.Mutex
		outcomes := map[string]error{}
		for i := range 200 {
			id := fmt.Sprint(i)
			answer := begin(m.stores[m.leader], t.Context(), func(tx *store.Tx) error {
				return errors.Join(tx.Create(service(id, "")), tx.Create(&swarmv1.Node{Id: id}))
			})
			all.Go(func() {
				err := <-answer
				mu.Lock()
				defer mu.Unlock()
				outcomes[id] = err
			})
			for m.dice.IntN(3) == 0 && len(m.raft.arrived) > 0 {
				<-m.raft.arrived
				m.settle()
			}
			if m.dice.IntN(20) == 0 {
				m.elect()
			}
		}
		ended := make(chan struct{})
		go func() { all.Wait(); close(ended) }()
		for over := false; !over; {
			select {
			case <-m.raft.arrived:
				m.settle()
			case <-ended:
				over = true
			}
		}
		for i, s := range m.stores {
			if s.View().Hash() != m.stores[0].View().Hash() {
				t.Fatalf("seed %d: store %d differs from the first", seed, i)
			}
		}
		for id, err := range outcomes {
			there := m.stores[0].View().Services.Get(id) != nil
			switch {
			case err == nil && !there:
				t.Errorf("seed %d: the confirmed change %s is missing", seed, id)
			case errors.Is(err, store.ErrNotLeader) && there:
				t.Errorf("seed %d: the rejected change %s is in the store", seed, id)
			case err != nil && !errors.Is(err, store.ErrNotLeader) && !errors.Is(err, store.ErrLeadershipLost):
				t.Errorf("seed %d: %s: %v", seed, id, err)
			case there:
				made++
			}
		}
	}
	t.Logf("%d changes succeeded", made)
	if made == 0 {
		t.Error("no change succeeded, so the test has compared empty stores")
	}
}
