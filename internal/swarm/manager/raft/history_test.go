package raft

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"testing"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/raft/v3/raftpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/testing/longtest"
)

// operation is a client's read or write of one register.
type operation struct {
	name, value string
	write       bool
}

// registers models one value per name.
var registers = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byName := map[string][]porcupine.Operation{}
		for _, o := range history {
			name := o.Input.(operation).name
			byName[name] = append(byName[name], o)
		}
		var parts [][]porcupine.Operation
		for _, part := range byName {
			parts = append(parts, part)
		}
		return parts
	},
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		if a := input.(operation); a.write {
			return true, a.value
		}
		return output == state, state
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprint(input, " → ", output) },
}

// clients read and write all the time and record the history.
type clients struct {
	w       *simulation
	history []porcupine.Operation
	stopped bool
	written int
}

func (c *clients) work(id int) {
	if c.stopped {
		return
	}
	w := c.w
	again := func() { w.soon(40, func() { c.work(id) }) }
	name := fmt.Sprint("name", w.rng.IntN(4))
	began := w.now
	if w.rng.IntN(2) == 0 {
		r := w.nodes[w.rng.IntN(len(w.nodes))]
		if !r.up {
			again()
			return
		}
		machine := r.machine
		r.core.reads.add(&read{done: func(err error) {
			if err == nil {
				c.history = append(c.history, porcupine.Operation{ClientId: id, Input: operation{name: name}, Output: machine.data[name], Call: began, Return: w.now})
			}
			again()
		}})
		r.execute()
		return
	}
	r := w.leader()
	if r == nil {
		again()
		return
	}
	c.written++
	change := operation{name: name, value: fmt.Sprint(c.written), write: true}
	r.machine.put(name, change.value, func(err error) {
		switch {
		case err == nil:
			c.history = append(c.history, porcupine.Operation{ClientId: id, Input: change, Call: began, Return: w.now})
		case !errors.Is(err, store.ErrNotLeader):
			// The write may still take effect at any time.
			c.history = append(c.history, porcupine.Operation{ClientId: id, Input: change, Call: began, Return: math.MaxInt64})
		}
		again()
	})
	if r.up {
		r.execute()
	}
}

// injectFault causes a random fault.
func (w *simulation) injectFault() {
	victim := w.nodes[w.rng.IntN(len(w.nodes))]
	switch w.rng.IntN(8) {
	case 0, 1:
		victim.crash()
		w.soon(4000, func() {
			if !victim.up && !victim.gone {
				victim.boot()
			}
		})
	case 2:
		side := w.rng.Uint64()
		for _, a := range w.nodes {
			for _, b := range w.nodes {
				w.cut[[2]uint64{a.id, b.id}] = side>>a.id&1 != side>>b.id&1
			}
		}
	case 3: // in one direction only
		w.cut[[2]uint64{victim.id, w.nodes[w.rng.IntN(len(w.nodes))].id}] = true
	case 4:
		w.cut = map[[2]uint64]bool{}
	case 5:
		w.loss = w.rng.Float64() / 2
	case 6:
		if r := w.leader(); r != nil {
			r.core.transferLeadership()
			r.execute()
		}
	case 7:
		if victim.up {
			victim.compact()
		}
	}
}

// heal ends all faults and lets the members catch up.
func (w *simulation) heal() {
	w.cut, w.loss = map[[2]uint64]bool{}, 0
	for _, r := range w.nodes {
		if !r.up && !r.gone {
			r.boot()
		}
	}
	w.run(20_000)
}

func (w *simulation) awaitEqualStores() {
	w.t.Helper()
	leader := w.awaitLeader()
	for _, r := range w.nodes {
		if !r.up {
			continue
		}
		if !maps.Equal(r.machine.data, leader.machine.data) {
			w.t.Fatalf("member %d has the data %v, the leader %v", r.id, r.machine.data, leader.machine.data)
		}
	}
}

func TestSwarm_isLinearizableUnderFaults(t *testing.T) {
	total := 0
	for seed := range longtest.Seeds(t, 10, 1000) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := newSimulation(t, seed, 3+2*int(seed%2))
			c := &clients{w: w}
			for id := range 6 {
				w.soon(100, func() { c.work(id) })
			}
			for range 40 {
				w.run(w.rng.Int64N(1500))
				w.injectFault()
			}
			c.stopped = true
			w.heal()
			w.awaitEqualStores()
			if !porcupine.CheckOperations(registers, c.history) {
				t.Fatalf("the history of %d operations is not linearizable", len(c.history))
			}
			total += len(c.history)
		})
	}
	if total < 1000 {
		t.Errorf("only %d operations completed, want at least 1000", total)
	}
}

// change makes the leader add a new member, or remove one.
func (w *simulation) change() {
	leader := w.leader()
	if leader == nil {
		return
	}
	members := leader.core.config.sorted()
	kind, id := raftpb.ConfChangeRemoveNode, members[w.rng.IntN(len(members))].GetRaftId()
	if len(members) < 4 {
		kind, id = raftpb.ConfChangeAddNode, uint64(len(w.nodes)+1)
		w.addMember(id).boot()
	} else {
		w.removed[id] = true
	}
	data, err := encodeConfChange(kind, memberOf(id))
	if err != nil {
		w.t.Fatal(err)
	}
	leader.core.propose(&proposal{
		entry: &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Data: data}, term: leader.core.term, done: func(uint64, error) {},
	})
	leader.execute()
}

func TestSwarm_removesOnlyTheRequestedMembers(t *testing.T) {
	for seed := range longtest.Seeds(t, 10, 1000) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := newSimulation(t, seed, 3)
			c := &clients{w: w}
			for id := range 3 {
				w.soon(100, func() { c.work(id) })
			}
			for range 40 {
				w.run(w.rng.Int64N(1500))
				if w.rng.IntN(2) == 0 {
					w.change()
				} else {
					w.injectFault()
				}
			}
			c.stopped = true
			w.heal()
			leader := w.awaitLeader()
			for _, r := range w.nodes {
				removed := leader.core.config.removed[r.id]
				switch {
				case removed && r.up && r.core.leader() != 0 && len(r.core.config.members) > 0:
					t.Errorf("the removed member %d still has a leader", r.id)
				case !removed && leader.core.config.members[r.id] != nil && !maps.Equal(r.machine.data, leader.machine.data):
					t.Errorf("member %d has the data %v, the leader %v", r.id, r.machine.data, leader.machine.data)
				}
			}
			if !porcupine.CheckOperations(registers, c.history) {
				t.Errorf("the history of %d operations is not linearizable", len(c.history))
			}
		})
	}
}

func TestConfChange_rightAfterAnotherIsNotLost(t *testing.T) {
	w := newSimulation(t, 1, 3)
	leader := w.awaitLeader()
	move := func(addr string, done func(uint64, error)) {
		data, err := encodeConfChange(raftpb.ConfChangeUpdateNode, &swarmv1.RaftMember{RaftId: 1, NodeId: "node1", Addr: addr})
		if err != nil {
			t.Fatal(err)
		}
		leader.core.propose(&proposal{entry: &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Data: data}, term: leader.core.term, done: done})
		leader.core.proposePending() // before raft knows that the previous change is applied
	}
	var first, second error = errBusy, errBusy
	move("first:1", func(_ uint64, err error) {
		first = err
		move("second:1", func(_ uint64, err error) { second = err })
	})
	leader.execute()
	w.run(5000)
	if first != nil || second != nil || leader.core.config.members[1].GetAddr() != "second:1" {
		t.Errorf("first change: %v, second change: %v; member 1 has the address %s", first, second, leader.core.config.members[1].GetAddr())
	}
}

func TestRemovalClaim_ofASingleMemberIsIgnored(t *testing.T) {
	w := newSimulation(t, 1, 3) // fails if a member believes it
	leader := w.awaitLeader()
	w.run(1000)
	claim := func() {
		for range 100 {
			for _, r := range w.nodes {
				for _, from := range w.nodes {
					if r != from && r.up && from.up {
						r.core.addRemovalClaim(from.id)
						r.execute()
					}
				}
			}
			w.run(50)
		}
	}
	claim() // all have a leader
	for _, r := range w.nodes {
		if r != leader {
			r.crash() // the remaining one has no leader, but only one member reports it as removed
			break
		}
	}
	for _, r := range w.nodes {
		if r != leader && r.up {
			w.cut = map[[2]uint64]bool{{r.id, leader.id}: true, {leader.id, r.id}: true}
		}
	}
	claim()
	w.heal()
	w.awaitEqualStores()
}
