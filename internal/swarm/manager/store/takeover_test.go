package store_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/testing/longtest"
)

// replica is one manager's copy of the swarm's objects.
type replica interface {
	Apply(index uint64, req *swarmv1.InternalRaftRequest) error
	Restore(snapshot io.Reader) error
}

// journal is the service that keeps the labels of all changes.
const journal = "journal"

// mixedSwarm has managers of skep and, while a takeover is open, of Docker. They share a log, but
// may be behind.
type mixedSwarm struct {
	t        *testing.T
	dice     *rand.Rand
	log      [][]byte
	managers []*mixedManager // the first one leads
	raft     *fakeRaft       // that of the leader, if it is skep's
	writes   int
	joined   int // managers of Docker, so far

	mu      sync.Mutex
	results map[string]error // of the writes to the journal; guarded by mu
}

// newMixedSwarm returns a swarm of three managers of skep, with a cluster object.
func newMixedSwarm(t *testing.T, seed uint64) *mixedSwarm {
	w := &mixedSwarm{t: t, dice: rand.New(rand.NewPCG(seed, 0)), results: map[string]error{}}
	first, err := (&swarmv1.InternalRaftRequest{Action: []*swarmv1.StoreAction{{
		Action: swarmv1.StoreActionKind_STORE_ACTION_CREATE, Target: &swarmv1.StoreAction_Cluster{Cluster: storetest.Cluster(false)},
	}}}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	w.log = [][]byte{first}
	for range 3 {
		w.managers = append(w.managers, &mixedManager{replica: store.New()})
	}
	w.elect(0)
	return w
}

type mixedManager struct {
	replica
	applied int
}

// skep returns nil for a manager of Docker.
func (m *mixedManager) skep() *store.Store {
	s, _ := m.replica.(*store.Store)
	return s
}

func (m *mixedManager) snapshot() []byte {
	if d, ok := m.replica.(*storetest.Docker); ok {
		return d.Snapshot()
	}
	return storetest.SnapshotOf(m.skep().View())
}

// catchUp applies entries of the log up to an index.
func (w *mixedSwarm) catchUp(m *mixedManager, index int) {
	for ; m.applied < index; m.applied++ {
		req := &swarmv1.InternalRaftRequest{}
		if err := errors.Join(req.UnmarshalVT(w.log[m.applied]), m.Apply(uint64(m.applied+1), req)); err != nil {
			w.t.Fatal(err)
		}
	}
}

// settle commits the oldest proposal of the leader, or loses it.
func (w *mixedSwarm) settle() {
	if w.raft == nil || len(w.raft.pending) == 0 {
		return
	}
	p := w.raft.take()
	switch w.dice.IntN(12) {
	case 0:
		p.done(0, store.ErrNotLeader)
	case 1:
		p.done(0, errors.New("lost"))
	default:
		w.log = append(w.log, p.data)
		w.managers[0].applied++
		p.done(uint64(len(w.log)), nil)
	}
	synctest.Wait()
}

func (w *mixedSwarm) settleAll() {
	for w.raft != nil && len(w.raft.pending) > 0 {
		w.settle()
	}
}

// elect makes the manager with the given number the leader. Of the proposals of the old one, a
// prefix is committed.
func (w *mixedSwarm) elect(next int) {
	if w.raft != nil {
		w.managers[0].skep().Follow()
		w.raft.mu.Lock()
		left := w.raft.pending
		w.raft.pending, w.raft.closed = nil, true
		w.raft.mu.Unlock()
		committed := w.dice.IntN(len(left) + 1)
		for i, p := range left {
			p.done(0, errors.New("deposed"))
			if i < committed {
				w.log = append(w.log, p.data)
			}
		}
		w.raft = nil
	}
	w.managers[0], w.managers[next] = w.managers[next], w.managers[0]
	leader := w.managers[0]
	w.catchUp(leader, len(w.log))
	if s := leader.skep(); s != nil {
		w.raft = &fakeRaft{hold: true, arrived: make(chan struct{}, 1000)}
		s.Lead(w.raft, uint64(len(w.log)))
	}
	synctest.Wait()
}

// write changes a random service, or adds a label to the journal.
func (w *mixedSwarm) write() {
	w.writes++
	c := storetest.Change{ID: fmt.Sprint(w.dice.IntN(4)), Label: fmt.Sprint(w.writes), Remove: w.dice.IntN(3) == 0}
	if w.dice.IntN(2) == 0 {
		c.ID, c.Remove = journal, false
	}
	leader := w.managers[0]
	if d, ok := leader.replica.(*storetest.Docker); ok {
		data, err := c.Entry(d, uint64(len(w.log))).MarshalVT()
		if err != nil {
			w.t.Fatal(err)
		}
		w.log = append(w.log, data)
		w.catchUp(leader, len(w.log))
		w.report(c, nil)
		return
	}
	go func() { w.report(c, leader.skep().Update(context.Background(), c.Update)) }()
	synctest.Wait()
}

func (w *mixedSwarm) report(c storetest.Change, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.ID == journal {
		w.results[c.Label] = err
	}
}

// join adds a manager with a snapshot of the leader's.
func (w *mixedSwarm) join() {
	next := &mixedManager{replica: store.New()}
	if w.dice.IntN(2) == 0 {
		next.replica = &storetest.Docker{}
		w.joined++
	}
	w.restore(next, w.managers[0])
	w.managers = append(w.managers, next)
}

// restore gives a manager that is behind the snapshot of another one.
func (w *mixedSwarm) restore(m, from *mixedManager) {
	if m == w.managers[0] || from.applied <= m.applied {
		return
	}
	if err := m.Restore(bytes.NewReader(from.snapshot())); err != nil {
		w.t.Fatal(err)
	}
	m.applied = from.applied
}

// setTakeover stores whether a takeover is open. Before it ends, all managers of Docker leave.
func (w *mixedSwarm) setTakeover(open bool) {
	if !open {
		w.elect(slices.IndexFunc(w.managers, func(m *mixedManager) bool { return m.skep() != nil }))
		w.managers = slices.DeleteFunc(w.managers, func(m *mixedManager) bool { return m.skep() == nil })
	}
	go func() {
		_ = w.managers[0].skep().Update(context.Background(), func(tx *store.Tx) error { return storetest.SetTakeover(tx, open) })
	}()
	synctest.Wait()
	if !open {
		w.settleAll() // no manager joins meanwhile
	}
}

func (w *mixedSwarm) step() {
	leader := w.managers[0].skep()
	open := leader == nil || leader.View().InTakeover()
	switch w.dice.IntN(40) {
	case 0, 1:
		w.elect(w.dice.IntN(len(w.managers)))
	case 2, 3:
		if open && len(w.managers) < 7 {
			w.join()
		}
	case 4:
		if last := len(w.managers) - 1; last > 2 && w.managers[last].skep() == nil {
			w.managers = w.managers[:last]
		}
	case 5:
		w.restore(w.managers[w.dice.IntN(len(w.managers))], w.managers[w.dice.IntN(len(w.managers))])
	case 6:
		w.setTakeover(!open)
	case 7, 8, 9, 10, 11:
		m := w.managers[w.dice.IntN(len(w.managers))]
		w.catchUp(m, m.applied+w.dice.IntN(len(w.log)-m.applied+1))
	case 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24:
		w.settle()
	default:
		w.write()
	}
}

// compare completes everything, and fails if the managers have different services, or the journal
// contradicts the results.
func (w *mixedSwarm) compare() {
	w.settleAll()
	var leader string
	var labels map[string]map[string]string
	for i, m := range w.managers {
		w.catchUp(m, len(w.log))
		got, found, err := storetest.Services(m.snapshot())
		switch {
		case err != nil:
			w.t.Fatal(err)
		case i == 0:
			leader, labels = got, found
		case got != leader:
			w.t.Fatalf("after %d entries, manager %d (%T) has\n%sthe leader (%T) has\n%s", len(w.log), i, m.replica, got, w.managers[0].replica, leader)
		}
	}
	for label, err := range w.results {
		_, there := labels[journal][label]
		if err == nil && !there {
			w.t.Errorf("the confirmed change %s is missing", label)
		} else if errors.Is(err, store.ErrNotLeader) && there {
			w.t.Errorf("the rejected change %s was made", label)
		}
	}
}

func TestStores_areThoseOfDockerDuringATakeover(t *testing.T) {
	joined := 0
	for seed := range longtest.Seeds(t, 50, 10_000) {
		synctest.Test(t, func(t *testing.T) {
			w := newMixedSwarm(t, seed)
			for range 4 {
				for range 60 {
					w.step()
				}
				w.compare()
			}
			joined += w.joined
		})
	}
	if joined == 0 {
		t.Error("no manager of Docker has joined")
	}
}
