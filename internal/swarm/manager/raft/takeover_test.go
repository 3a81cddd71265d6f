package raft

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"go.etcd.io/raft/v3/raftpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/testing/longtest"
)

// takeover is a simulated swarm whose managers are Docker's or skep's. Unlike in other simulations,
// skep's have real stores, whose goroutines run only during settle.
type takeover struct {
	*simulation
	machines map[*simMember]stateMachine
	faults   bool // managers fail
	quiet    bool // the swarm is not changed
	writes   int
	busy     bool       // goroutines of stores may be running
	last     *simMember // is being removed from a swarm of two; nil if there is none

	mu        sync.Mutex // guards the fields below
	proposals []func()
	results   map[string]error // of the changes of the journal
}

const journal = "journal"

func newTakeover(t *testing.T, seed uint64, members int) *takeover {
	w := &takeover{simulation: newSimulation(t, seed, 0), machines: map[*simMember]stateMachine{}, results: map[string]error{}}
	w.simulation.settle = w.settle
	w.machineOf = func(r *simMember) stateMachine {
		w.machines[r] = skepMachine{storeMachine{store.New()}, w}
		if r.docker {
			w.machines[r] = &dockerMachine{}
		}
		return w.machines[r]
	}
	cluster, err := (&swarmv1.InternalRaftRequest{Action: []*swarmv1.StoreAction{{
		Action: swarmv1.StoreActionKind_STORE_ACTION_CREATE, Target: &swarmv1.StoreAction_Cluster{Cluster: storetest.Cluster(true)},
	}}}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	w.found(members, true, cluster)
	return w
}

// end stops all managers, and with them all goroutines.
func (w *takeover) end() {
	for _, r := range w.nodes {
		r.crash()
	}
	w.settle()
}

// settle lets the goroutines of the stores run until they wait for the simulation.
func (w *takeover) settle() {
	w.cutPowerAfterRemoval()
	for w.busy {
		w.busy = false
		synctest.Wait()
		w.mu.Lock()
		next := w.proposals
		w.proposals = nil
		w.mu.Unlock()
		for _, propose := range next {
			propose()
		}
		if len(next) > 0 {
			for _, r := range w.nodes {
				if r.up {
					r.execute()
				}
			}
		}
	}
}

// cutPowerAfterRemoval crashes the leader of a swarm of two as soon as it has removed the other.
func (w *takeover) cutPowerAfterRemoval() {
	if w.last == nil {
		return
	}
	if r := w.leader(); r != nil && r.core.config.removed[w.last.id] {
		w.last = nil
		r.crash()
		w.soon(2000, r.boot)
	}
}

func (w *takeover) update(s *store.Store, f func(*store.Tx) error, done func(error)) {
	w.busy = true
	go func() { done(s.Update(context.Background(), f)) }()
	w.settle()
}

// write makes a random change, again and again.
func (w *takeover) write() {
	w.soon(300, w.write)
	leader := w.leader()
	if leader == nil || w.quiet {
		return
	}
	w.writes++
	c := storetest.Change{ID: fmt.Sprint(w.rng.IntN(4)), Label: fmt.Sprint(w.writes), Remove: w.rng.IntN(3) == 0}
	if w.rng.IntN(2) == 0 {
		c.ID, c.Remove = journal, false
	}
	done := func(err error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if c.ID == journal {
			w.results[c.Label] = err
		}
	}
	switch m := w.machines[leader].(type) {
	case *dockerMachine:
		m.propose(c.Entry(&m.Docker, leader.applier.applied.index), done)
		leader.execute()
	case skepMachine:
		w.update(m.Store, c.Update, done)
	}
}

// fail causes a random fault, again and again.
func (w *takeover) fail() {
	w.soon(8000, w.fail)
	if !w.faults {
		return
	}
	switch w.rng.IntN(4) {
	case 0:
		w.loss = w.rng.Float64() / 3
	case 1:
		if r := w.leader(); r != nil {
			r.core.transferLeadership()
			r.execute()
		}
	default:
		r := w.nodes[w.rng.IntN(len(w.nodes))]
		r.crash()
		w.soon(4000, func() {
			if !r.up && !r.gone {
				r.boot()
			}
		})
	}
}

// compact makes managers write snapshots, again and again.
func (w *takeover) compact() {
	w.soon(10_000, w.compact)
	if r := w.nodes[w.rng.IntN(len(w.nodes))]; r.up {
		r.compact()
	}
}

// until runs the simulation until ok returns true for the leader.
func (w *takeover) until(what string, ok func(leader *simMember) bool) {
	w.t.Helper()
	for range 6000 {
		if r := w.leader(); r != nil && ok(r) {
			return
		}
		w.run(100)
	}
	for _, r := range w.nodes {
		s := r.core.raw.Status()
		w.t.Logf("member %d: docker %v, up %v, gone %v, %v, leader %d, term %d, commit %d, applied %d, voters %v, members %d", r.id, r.docker, r.up, r.gone,
			s.RaftState, s.Lead, s.GetTerm(), s.GetCommit(), s.Applied, s.Config.Voters, len(r.core.config.members))
	}
	w.t.Fatalf("not within ten minutes: %s", what)
}

// join adds a new manager.
func (w *takeover) join(docker bool) {
	r := w.addMember(uint64(len(w.nodes) + 1))
	r.docker = docker
	r.boot()
	asked := int64(-10_000)
	w.until(fmt.Sprintf("member %d joins", r.id), func(leader *simMember) bool {
		if r.up && w.now-asked > 3000 && leader.core.config.members[r.id] == nil {
			asked = w.now
			w.alter(leader, raftpb.ConfChangeAddNode, r.id)
		}
		return leader.core.config.members[r.id] != nil
	})
}

// demote removes a manager. A leader transfers its leadership first.
//
// Of two managers, the one to be removed must not become the leader meanwhile: if it commits its own
// removal while the other one has no power, that one waits for its vote forever.
func (w *takeover) demote(r *simMember) {
	asked, faults := int64(-10_000), w.faults
	defer func() { w.faults = faults }()
	w.until(fmt.Sprintf("member %d is removed", r.id), func(leader *simMember) bool {
		if leader.core.config.removed[r.id] {
			return true
		}
		if len(leader.core.config.members) == 2 && w.faults {
			w.faults, w.loss = false, 0
			asked = w.now + 5000 // when all have power again
		}
		if w.now-asked < 3000 {
			return false
		}
		asked = w.now
		if r == leader {
			leader.core.transferLeadership()
			leader.execute()
		} else if w.canRemove(leader, r.id) {
			w.removed[r.id] = true
			if len(leader.core.config.members) == 2 {
				w.last = r
			}
			w.alter(leader, raftpb.ConfChangeRemoveNode, r.id)
		}
		return false
	})
}

func (w *takeover) canRemove(leader *simMember, id uint64) bool {
	s := coreStatus{config: leader.core.config, leading: true, active: map[uint64]bool{}}
	for other := range s.config.members {
		s.active[other] = leader.core.active(other)
	}
	return s.canRemove(id) == nil
}

func (w *takeover) alter(leader *simMember, kind raftpb.ConfChangeType, id uint64) {
	data, err := encodeConfChange(kind, memberOf(id))
	if err != nil {
		w.t.Fatal(err)
	}
	leader.core.propose(&proposal{
		entry: &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Data: data}, term: leader.core.term, done: func(uint64, error) {},
	})
	leader.execute()
}

// replace lets new managers of one kind join, and demotes those of the other, the leader last.
func (w *takeover) replace(docker bool) {
	var old []*simMember
	for _, r := range w.nodes {
		if !r.gone && !w.removed[r.id] {
			old = append(old, r)
		}
	}
	for range 1 + 2*w.rng.IntN(2) {
		w.join(docker)
	}
	w.run(w.rng.Int64N(20_000))
	for len(old) > 0 {
		i := slices.IndexFunc(old, func(r *simMember) bool { return r != w.leader() })
		i = max(i, 0)
		w.demote(old[i])
		old = slices.Delete(old, i, i+1)
	}
}

// setTakeover opens or closes the takeover while only skep's managers are left.
func (w *takeover) setTakeover(open bool) {
	asked := int64(-10_000)
	w.until("the takeover is opened or closed", func(leader *simMember) bool {
		s := w.machines[leader].(skepMachine).Store
		if s.View().InTakeover() != open && w.now-asked > 3000 {
			asked = w.now
			w.update(s, func(tx *store.Tx) error { return storetest.SetTakeover(tx, open) }, func(error) {})
		}
		return s.View().InTakeover() == open
	})
}

// compare ends all faults, and fails if managers have different services.
func (w *takeover) compare() {
	w.t.Helper()
	before := w.faults
	w.faults, w.quiet = false, true
	w.heal()
	var want string
	var labels map[string]map[string]string
	w.until("all managers have the same services", func(leader *simMember) bool {
		want, labels = w.services(leader)
		for _, r := range w.nodes {
			if got, _ := w.services(r); leader.core.config.members[r.id] != nil && got != want {
				return false
			}
		}
		return true
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	for label, err := range w.results {
		_, there := labels[journal][label]
		if err == nil && !there {
			w.t.Errorf("the confirmed change %s is missing", label)
		} else if errors.Is(err, store.ErrNotLeader) && there {
			w.t.Errorf("the rejected change %s was made", label)
		}
	}
	w.faults, w.quiet = before, false
}

func (w *takeover) services(r *simMember) (string, map[string]map[string]string) {
	var b bytes.Buffer
	_, err := w.machines[r].Snapshot().WriteTo(&b)
	text, labels, failed := storetest.Services(b.Bytes())
	if err = errors.Join(err, failed); err != nil {
		w.t.Fatal(err)
	}
	return text, labels
}

func TestTakeover_survivesPowerCuts(t *testing.T) {
	for seed := range longtest.Seeds(t, 8, 10_000) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTakeover(t, seed, 1+2*int(seed%2))
				w.write()
				w.fail()
				w.compact()
				w.run(5000)
				for _, r := range w.nodes {
					r.compact() // or new members could get the whole log
				}
				w.faults = true
				w.replace(false)
				w.compare()
				w.setTakeover(false)
				w.run(w.rng.Int64N(10_000))
				w.setTakeover(true)
				w.replace(true)
				w.compare()
				w.end()
			})
		})
	}
}

func TestTakeover_skepIsAsPatientAsDocker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTakeover(t, 1, 1)
		for range 3 {
			w.join(false)
		}
		w.run(5000)
		w.leader().crash()
		w.run(8000)
		if r := w.leader(); r != nil {
			t.Errorf("member %d was elected within 8 seconds, before Docker's managers vote", r.id)
		}
		w.until("another member leads", func(*simMember) bool { return true })
		w.end()
	})
}

// The new member has received the first entries, but not the one that adds it, when the leader drops
// them. Docker's leader then sends the snapshot that it has, which is older than that entry, too.
func TestSnapshot_olderThanTheMembershipIsAccepted(t *testing.T) {
	w := newSimulation(t, 1, 2)
	r := w.addMember(3)
	r.storage.hard, r.storage.entries = w.nodes[0].storage.hard, slices.Clone(w.nodes[0].storage.entries)
	r.boot()
	older := &checkpoint{index: 50, term: 1, config: r.core.config, store: r.machine.Snapshot()}
	var data bytes.Buffer
	if _, err := older.WriteTo(&data); err != nil {
		t.Fatal(err)
	}
	r.core.step(&raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), From: new(uint64(1)), To: new(uint64(3)), Term: new(uint64(9)),
		Snapshot: &raftpb.Snapshot{Data: data.Bytes(), Metadata: older.metadata()},
	})
	r.execute()
	w.run(100)
	if r.storage.received != 1 {
		t.Error("the new member has ignored the snapshot")
	}
}
