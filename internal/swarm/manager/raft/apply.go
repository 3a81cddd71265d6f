package raft

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// stateMachine is the part of the store that raft uses.
type stateMachine interface {
	Lead(p store.Proposer, index uint64)
	Follow()
	Apply(index uint64, req *swarmv1.InternalRaftRequest) error
	Restore(r io.Reader) error
	Snapshot() view
	Settings() *swarmv1.RaftConfig
	InTakeover() bool // may be called at any time
}

// applyWork is a unit of work for the applier. Its fields are processed in their order.
type applyWork struct {
	follow          bool        // leadership was lost
	failedProposals []*proposal // proposals that will not appear in the log
	failedReads     []*read     // reads that cannot be answered
	readErr         error       // the error for failedReads
	entries         []committed
	lead            bool // leadership starts once all entries above are applied
	term            uint64
	reads           []*read // reads whose index is known
	responses       []*raftpb.Message
}

type committed struct {
	entry    *raftpb.Entry
	proposal *proposal      // nil if it was not proposed by this member in its current term
	config   *configuration // after the entry, if it changes the members
}

// applier applies committed entries to the store, in the order of the log. Its methods must not be
// called concurrently.
type applier struct {
	machine      stateMachine
	log          *memoryLog
	proposer     func(term uint64) store.Proposer
	onLeadership func(bool) // called after the store has started to lead, and before it stops

	decoder store.Decoder
	applied checkpoint // the last applied entry, without a view of the store
	leading bool
	reads   []*read // waiting for entries that are not applied yet
}

// process returns the responses that the core must step once the work is applied.
func (a *applier) process(w applyWork) ([]*raftpb.Message, error) {
	if w.follow {
		a.follow()
	}
	for _, p := range w.failedProposals {
		if p.index == 0 {
			p.done(0, store.ErrNotLeader)
		} else {
			p.done(0, store.ErrLeadershipLost)
		}
	}
	for _, r := range w.failedReads {
		r.done(w.readErr)
	}
	for i, c := range w.entries {
		if err := a.apply(c); err != nil {
			a.reject(applyWork{entries: w.entries[i+1:], reads: w.reads})
			return nil, fmt.Errorf("%w (entry %d of the log: %w)", ErrInconsistent, c.entry.GetIndex(), err)
		}
	}
	if len(w.entries) > 0 {
		a.publishCheckpoint()
	}
	if w.lead {
		a.leading = true
		a.machine.Lead(a.proposer(w.term), a.applied.index)
		a.onLeadership(true)
	}
	a.reads = append(a.reads, w.reads...)
	a.completeReads()
	return w.responses, nil
}

func (a *applier) follow() {
	if !a.leading {
		return
	}
	a.leading = false
	a.machine.Follow()
	a.onLeadership(false)
}

func (a *applier) apply(c committed) error {
	e := c.entry
	if e.GetIndex() <= a.applied.index {
		return nil // included in a snapshot
	}
	a.applied.index, a.applied.term = e.GetIndex(), e.GetTerm()
	if c.config != nil {
		a.applied.config = c.config
	}
	switch {
	case c.proposal != nil && c.proposal.entry.GetType() != e.GetType():
		c.proposal.done(0, errBusy)
	case c.proposal != nil:
		c.proposal.done(e.GetIndex(), nil)
	case e.GetType() == raftpb.EntryNormal && len(e.GetData()) > 0:
		req, err := a.decoder.Decode(e.GetData())
		if err != nil {
			return err
		}
		return a.machine.Apply(e.GetIndex(), req)
	}
	return nil
}

// errBusy is returned because raft accepts only one change of members at a time.
var errBusy = errors.New("another change of the swarm's managers is in progress: try again")

// publishCheckpoint makes the applied state the snapshot for members that are behind.
func (a *applier) publishCheckpoint() {
	a.log.latest.Store(&checkpoint{index: a.applied.index, term: a.applied.term, config: a.applied.config, store: a.machine.Snapshot()})
}

func (a *applier) completeReads() {
	a.reads = slices.DeleteFunc(a.reads, func(r *read) bool {
		if r.index > a.applied.index {
			return false
		}
		r.done(nil)
		return true
	})
}

// restore replaces the whole state by a snapshot.
func (a *applier) restore(s *raftpb.Snapshot) error {
	parts, err := splitSnapshot(s.GetData())
	if err != nil {
		return fmt.Errorf("read the snapshot at entry %d: %w", s.GetMetadata().GetIndex(), err)
	}
	if err := a.machine.Restore(parts.reader()); err != nil {
		return fmt.Errorf("restore the snapshot at entry %d: %w", s.GetMetadata().GetIndex(), err)
	}
	a.applied = checkpoint{
		index: s.GetMetadata().GetIndex(), term: s.GetMetadata().GetTerm(),
		config: newConfiguration(parts.membership, s.GetMetadata().GetConfState()),
	}
	a.publishCheckpoint()
	a.completeReads()
	return nil
}

// reject fails everything in w that callers wait for, when it will not be applied.
func (a *applier) reject(w applyWork) {
	for _, c := range w.entries {
		if c.proposal != nil {
			w.failedProposals = append(w.failedProposals, c.proposal)
		}
	}
	for _, p := range w.failedProposals {
		p.done(0, store.ErrLeadershipLost)
	}
	for _, r := range append(w.failedReads, w.reads...) {
		r.done(ErrStopped)
	}
}

// stop ends leadership and fails the waiting reads.
func (a *applier) stop() {
	a.follow()
	for _, r := range a.reads {
		r.done(ErrStopped)
	}
	a.reads = nil
}
