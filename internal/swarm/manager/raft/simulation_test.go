package raft

import (
	"bytes"
	"container/heap"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/cryptotest"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// simulation simulates a swarm in one goroutine and in virtual time. It runs the real core, disk and
// applier; everything between them takes a random time. The same seed gives the same history.
type simulation struct {
	t       *testing.T
	rng     *rand.Rand
	now     int64 // milliseconds
	seq     int
	agenda  eventQueue
	nodes   []*simMember
	cut     map[[2]uint64]bool // from, to
	loss    float64            // of messages
	removed map[uint64]bool    // members whose removal was requested
	// machineOf returns the state machine of a member that starts; nil means a fakeStore.
	machineOf func(*simMember) stateMachine
	settle    func() // called after each event, unless it is nil
}

// simMember is a member of the simulated swarm.
type simMember struct {
	w       *simulation
	id      uint64
	storage *memoryDisk
	up      bool
	gone    bool // it has stopped because it was removed
	starts  int  // incremented at each start; events of earlier runs are dropped
	docker  bool // behaves like Docker's managers

	core    *core
	disk    *disk
	applier *applier
	machine *fakeStore
	writes  []*raftpb.Message
	writing []*raftpb.Message
	work    []applyWork
	working bool
}

func newSimulation(t *testing.T, seed uint64, members int) *simulation {
	cryptotest.SetGlobalRandom(t, seed) // raft uses it for election timeouts
	w := &simulation{t: t, rng: rand.New(rand.NewPCG(seed, 0)), cut: map[[2]uint64]bool{}, removed: map[uint64]bool{}}
	w.found(members, false)
	return w
}

// found starts the first members. The log of each starts with the entries that add all of them, and
// those with the given data.
func (w *simulation) found(members int, docker bool, data ...[]byte) {
	var entries []*raftpb.Entry
	add := func(kind raftpb.EntryType, data []byte) {
		entries = append(entries, &raftpb.Entry{Type: kind.Enum(), Term: new(uint64(1)), Index: new(uint64(len(entries) + 1)), Data: data})
	}
	for id := range uint64(members) {
		data, err := encodeConfChange(raftpb.ConfChangeAddNode, memberOf(id+1))
		if err != nil {
			w.t.Fatal(err)
		}
		add(raftpb.EntryConfChange, data)
	}
	for _, d := range data {
		add(raftpb.EntryNormal, d)
	}
	for id := range uint64(members) {
		r := w.addMember(id + 1)
		r.docker = docker
		r.storage.hard = &raftpb.HardState{Term: new(uint64(1)), Vote: new(uint64(0)), Commit: new(uint64(len(entries)))}
		r.storage.entries = slices.Clone(entries)
		r.boot()
	}
}

func memberOf(id uint64) *swarmv1.RaftMember {
	return &swarmv1.RaftMember{RaftId: id, NodeId: fmt.Sprint("node", id), Addr: fmt.Sprintf("10.0.0.%d:2377", id)}
}

func (w *simulation) addMember(id uint64) *simMember {
	r := &simMember{w: w, id: id, storage: &memoryDisk{}}
	w.nodes = append(w.nodes, r)
	return r
}

// eventQueue is a heap of future events, ordered by time.
type eventQueue []event

type event struct {
	at  int64
	seq int
	do  func()
}

func (a eventQueue) Len() int { return len(a) }
func (a eventQueue) Less(i, j int) bool {
	return a[i].at < a[j].at || a[i].at == a[j].at && a[i].seq < a[j].seq
}
func (a eventQueue) Swap(i, j int) { a[i], a[j] = a[j], a[i] }
func (a *eventQueue) Push(x any)   { *a = append(*a, x.(event)) }
func (a *eventQueue) Pop() any {
	last := (*a)[len(*a)-1]
	*a = (*a)[:len(*a)-1]
	return last
}

func (w *simulation) after(ms int64, do func()) {
	w.seq++
	heap.Push(&w.agenda, event{w.now + ms, w.seq, do})
}

// soon runs do after a random time.
func (w *simulation) soon(most int64, do func()) { w.after(1+w.rng.Int64N(most), do) }

func (w *simulation) run(ms int64) {
	end := w.now + ms
	for len(w.agenda) > 0 && w.agenda[0].at <= end {
		next := heap.Pop(&w.agenda).(event)
		w.now = next.at
		next.do()
		if w.settle != nil {
			w.settle()
		}
	}
	w.now = end
}

func (w *simulation) node(id uint64) *simMember {
	for _, r := range w.nodes {
		if r.id == id {
			return r
		}
	}
	return nil
}

func (w *simulation) leader() *simMember {
	for _, r := range w.nodes {
		if r.up && r.applier.leading {
			return r
		}
	}
	return nil
}

// awaitLeader runs the simulation until a member leads.
func (w *simulation) awaitLeader() *simMember {
	w.t.Helper()
	for range 600 {
		if r := w.leader(); r != nil {
			return r
		}
		w.run(100)
	}
	w.t.Fatal("no leader after a minute")
	return nil
}

func (r *simMember) boot() {
	w := r.w
	r.starts++
	r.up, r.writes, r.writing, r.work, r.working = true, nil, nil, nil, false
	r.machine = &fakeStore{t: w.t, data: map[string]string{}}
	machine := stateMachine(r.machine)
	if w.machineOf != nil {
		machine = w.machineOf(r)
	}
	s, err := loadState(Config{Me: memberOf(r.id), Log: r.storage, State: r.storage.state()}, machine)
	if err != nil {
		w.t.Fatal(err)
	}
	if r.core, err = newCore(r.id, defaultElection, s.memory, s.at.index, s.at.config, slog.New(slog.DiscardHandler)); err != nil {
		w.t.Fatal(err)
	}
	r.machine.index = s.at.index
	r.applier = &applier{
		machine: machine, log: s.memory, applied: s.at, onLeadership: func(bool) {},
		proposer: func(term uint64) store.Proposer { return &delayedProposer{r, r.starts, term} },
	}
	r.disk = &disk{log: r.storage, memory: s.memory, restore: r.restore, term: s.hard.GetTerm(), vote: s.hard.GetVote()}
	if r.docker {
		r.becomeDocker()
	}
	r.tick()
	r.execute()
}

// then runs do after a random time, unless the member has restarted by then.
func (r *simMember) then(most int64, do func()) { r.after(1+r.w.rng.Int64N(most), do) }

func (r *simMember) after(ms int64, do func()) {
	life := r.starts
	r.w.after(ms, func() {
		if r.up && r.starts == life {
			do()
			r.execute()
		}
	})
}

func (r *simMember) tick() {
	r.core.tick(r.applier.machine.InTakeover())
	if r.docker {
		r.after(1000, r.tick)
	} else {
		r.then(199, r.tick) // 100 ms on average
	}
}

// crash drops everything that was not on disk. A random part of the write in progress survives.
func (r *simMember) crash() {
	if !r.up {
		return
	}
	r.up = false
	for _, m := range r.writing {
		if r.w.rng.IntN(2) == 0 || m.GetSnapshot() != nil {
			break
		}
		var hard *raftpb.HardState
		if m.Term != nil {
			hard = &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
		}
		_ = r.storage.Save(hard, m.GetEntries(), false)
	}
	// Complete the waiting callers now; a real manager does so when it stops, or never.
	if r.w.machineOf == nil {
		r.applier.machine = &fakeStore{t: r.w.t, data: map[string]string{}}
	}
	for _, next := range r.work {
		r.applier.reject(next)
	}
	_, _ = r.applier.process(r.core.shutdown())
	r.applier.stop()
}

// execute performs the output of the core.
func (r *simMember) execute() {
	out := r.core.collect()
	for _, m := range out.messages {
		r.w.send(m)
	}
	for _, s := range out.snapshots {
		var data bytes.Buffer
		if _, err := s.data.WriteTo(&data); err != nil {
			r.w.t.Fatal(err)
		}
		if int64(data.Len()) != s.data.Size() {
			r.w.t.Fatalf("a snapshot has %d bytes, but Size returns %d", data.Len(), s.data.Size())
		}
		s.message.Snapshot.Data = data.Bytes()
		r.w.send(s.message)
		r.then(200, func() { r.core.raw.ReportSnapshot(s.message.GetTo(), 1) })
	}
	r.writes = append(r.writes, out.writes...)
	r.work = append(r.work, out.work...)
	if out.removed {
		if !r.w.removed[r.id] {
			r.w.t.Fatalf("member %d stopped as a removed one, although it was not removed", r.id)
		}
		r.gone = true
		r.crash()
		return
	}
	r.write()
	r.perform()
}

func (r *simMember) write() {
	if len(r.writing) > 0 || len(r.writes) == 0 {
		return
	}
	r.writing, r.writes = r.writes, nil
	r.then(15, func() {
		responses, err := r.disk.write(r.writing)
		if err != nil {
			r.w.t.Fatal(err)
		}
		r.writing = nil
		r.deliver(responses)
	})
}

func (r *simMember) deliver(responses []*raftpb.Message) {
	r.core.stepResponses(responses)
	for _, m := range responses {
		if m.GetTo() != r.id {
			r.w.send(m)
		}
	}
}

func (r *simMember) perform() {
	if r.working || len(r.work) == 0 {
		return
	}
	r.working = true
	r.then(10, func() {
		r.working = false
		if len(r.work) > 0 {
			r.next()
		}
	})
}

func (r *simMember) next() {
	w := r.work[0]
	r.work = r.work[1:]
	responses, err := r.applier.process(w)
	if err != nil {
		r.w.t.Fatal(err)
	}
	r.deliver(responses)
}

func (r *simMember) restore(s *raftpb.Snapshot) error {
	for len(r.work) > 0 {
		r.next()
	}
	err := r.applier.restore(s)
	r.core.log.latest.Store(r.applier.log.latest.Load())
	return err
}

// compact writes a snapshot and drops nearly all entries.
func (r *simMember) compact() {
	at := r.applier.log.latest.Load()
	if at == nil {
		return
	}
	err := r.storage.WriteSnapshot(at.metadata(), func(w io.Writer) error {
		_, err := at.WriteTo(w)
		return err
	})
	if err != nil {
		r.w.t.Fatal(err)
	}
	r.core.log.latest.Store(at)
	if at.index > 3 {
		r.core.compact(at.index - 3)
	}
}

// send copies messages, like a network.
func (w *simulation) send(m *raftpb.Message) {
	from, to := w.node(m.GetFrom()), w.node(m.GetTo())
	copies, longest := 1, int64(30)
	if w.rng.Float64() < w.loss {
		copies, longest = w.rng.IntN(3), 3000 // lost, late or duplicated
	}
	for range copies {
		m := proto.Clone(m).(*raftpb.Message)
		w.soon(longest, func() {
			switch {
			case to == nil || !to.up || w.cut[[2]uint64{from.id, to.id}]:
				if from.up {
					from.core.unreachable(m.GetTo())
				}
			case to.core.config.removed[from.id]:
				if from.up && !w.cut[[2]uint64{to.id, from.id}] {
					from.core.addRemovalClaim(to.id)
					from.execute()
				}
			case to.docker && m.GetType() == raftpb.MsgVote && len(to.core.config.members) > 0 && to.core.config.members[from.id] == nil:
				// Docker's managers ignore candidates that they don't know.
			default:
				to.core.step(m)
				to.execute()
			}
		})
	}
}

// delayedProposer passes proposals to the core.
type delayedProposer struct {
	r    *simMember
	life int
	term uint64
}

func (c *delayedProposer) Propose(req *swarmv1.InternalRaftRequest, done func(uint64, error)) {
	data, err := req.MarshalVT()
	if err != nil {
		c.r.w.t.Fatal(err)
	}
	if !c.r.up || c.life != c.r.starts {
		done(0, store.ErrNotLeader)
		return
	}
	c.r.core.propose(&proposal{entry: &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Data: data}, term: c.term, done: done})
}
