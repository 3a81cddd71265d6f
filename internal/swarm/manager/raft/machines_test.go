package raft

import (
	"io"

	"go.etcd.io/raft/v3"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

// becomeDocker makes a member that starts behave like Docker's managers: it doesn't ask before an
// election, and sends new members the snapshot that it has on disk, which may be older than they are.
func (r *simMember) becomeDocker() {
	raw, err := raft.NewRawNode(&raft.Config{
		ID: r.id, ElectionTick: defaultElection, HeartbeatTick: heartbeatTicks, Storage: r.core.log, Applied: r.applier.applied.index,
		AsyncStorageWrites: true, MaxSizePerMsg: maxMessage, MaxInflightMsgs: maxInFlight, CheckQuorum: true,
		DisableProposalForwarding: true, Logger: raftLogger{r.core.logger},
	})
	if err != nil {
		r.w.t.Fatal(err)
	}
	r.core.raw = raw
	// What the applier publishes is no snapshot until compact writes it.
	onDisk := r.core.log.latest.Load()
	r.applier.log = &memoryLog{}
	r.applier.log.latest.Store(onDisk)
}

// dockerMachine is the store of a manager of Docker's.
type dockerMachine struct {
	storetest.Docker
	proposer store.Proposer // set while it leads
	busy     bool           // it proposes one entry at a time
}

func (d *dockerMachine) Lead(p store.Proposer, _ uint64) { d.proposer, d.busy = p, false }
func (d *dockerMachine) Follow()                         { d.proposer = nil }
func (d *dockerMachine) InTakeover() bool                { return false } // its clock is slow anyway
func (d *dockerMachine) Settings() *swarmv1.RaftConfig   { return nil }
func (d *dockerMachine) Snapshot() view                  { return dockerView(d.Docker) }

// dockerView is a copy, which later entries don't change.
type dockerView storetest.Docker

func (v dockerView) encode() []byte { return (*storetest.Docker)(&v).Snapshot() }
func (v dockerView) Size() int64    { return int64(len(v.encode())) }

func (v dockerView) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(v.encode())
	return int64(n), err
}

// propose appends an entry, and applies it once it is committed.
func (d *dockerMachine) propose(req *swarmv1.InternalRaftRequest, done func(error)) {
	if d.busy || d.proposer == nil {
		done(store.ErrNotLeader)
		return
	}
	d.busy = true
	d.proposer.Propose(req, func(index uint64, err error) {
		d.busy = false
		if err == nil {
			err = d.Apply(index, req)
		}
		done(err)
	})
}

// asyncProposer passes proposals of the stores' goroutines to the simulation.
type asyncProposer struct {
	w  *takeover
	to store.Proposer
}

func (p asyncProposer) Propose(req *swarmv1.InternalRaftRequest, done func(uint64, error)) {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	p.w.proposals = append(p.w.proposals, func() {
		p.to.Propose(req, func(index uint64, err error) {
			p.w.busy = true
			done(index, err)
		})
	})
}

// skepMachine is the store of a manager of skep's.
type skepMachine struct {
	storeMachine
	w *takeover
}

func (m skepMachine) Lead(p store.Proposer, index uint64) {
	m.w.busy = true
	m.storeMachine.Lead(asyncProposer{m.w, p}, index)
}

func (m skepMachine) Follow() {
	m.w.busy = true
	m.storeMachine.Follow()
}
