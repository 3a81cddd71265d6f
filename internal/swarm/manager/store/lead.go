package store

import (
	"encoding/binary"
	"math/rand/v2"

	"google.golang.org/protobuf/encoding/protowire"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
)

const (
	// maxEntry is the size in bytes from which on a log entry takes no further transactions.
	maxEntry = 1 << 20
	// maxInFlight is the number of entries proposed at a time. Transactions that arrive meanwhile
	// are batched into the next entry.
	maxInFlight = 4
	// maxQueue is the number of queued entries from which on Update blocks.
	maxQueue = 16
)

// Proposer appends entries to the raft log.
type Proposer interface {
	// Propose is called by one goroutine at a time, except for a moment after a lost entry, and the
	// log should keep the order of the calls. It sets req.Id and must not modify anything else. It
	// must call done exactly once, either directly or from the goroutine that calls Apply: with the
	// entry's index when the entry is committed and all earlier ones are applied, or with an error,
	// which must be ErrNotLeader if the entry is certainly not in the log.
	Propose(req *swarmv1.InternalRaftRequest, done func(index uint64, err error))
}

// leaderTerm is the state of one leadership term.
type leaderTerm struct {
	proposer Proposer
	// All transactions of the term have a higher version.
	floor uint64
	// The view with all accepted transactions, committed or not.
	head *View
	// Entries that are not proposed yet. The last one takes further transactions.
	queue     []*entry
	inFlight  int
	proposing bool
	// The newest entry, until it is completed.
	last *entry
}

// entry is one entry of the raft log, with one or more transactions. The head that they are based
// on may be dropped before the entry is committed: when this manager loses the leadership and gets
// it back, or when an earlier entry is lost. So each entry includes the state that it is based on,
// and every manager skips an entry that doesn't match its own state.
//
// Docker's managers know nothing of such states and apply every entry. While they may be members,
// entries are plain: without states, applied by all, and proposed one at a time, so that each is
// based on the one before. The state after a plain entry is its index in the log, as after an entry
// of Docker's. That also makes the states equal again of managers whose last snapshot, one of
// Docker's, had none.
type entry struct {
	base, view *View
	actions    []*swarmv1.StoreAction
	links      []*link
	size       int
	// Closed after err is set.
	done chan struct{}
	err  error
}

// Lead starts to accept transactions. All committed entries must have been applied; index is that
// of the last one.
func (s *Store) Lead(p Proposer, index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endTerm()
	s.term = &leaderTerm{proposer: p, floor: index, head: s.View()}
}

// Follow stops accepting transactions. Transactions that are already proposed complete when the
// proposer knows their result.
func (s *Store) Follow() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endTerm()
}

// endTerm fails all transactions that are not proposed. The caller must hold s.mu.
func (s *Store) endTerm() {
	l := s.term
	if l == nil {
		return
	}
	s.term = nil
	for _, e := range l.queue {
		e.complete(ErrNotLeader)
	}
	l.queue = nil
}

// restartTerm continues from the committed state. The caller must hold s.mu.
func (s *Store) restartTerm() {
	if l := s.term; l != nil {
		s.endTerm()
		s.term = &leaderTerm{proposer: l.proposer, floor: l.floor, head: s.View()}
	}
}

func (e *entry) plain() bool { return e.base.takeover }

func (e *entry) complete(err error) {
	e.err = err
	close(e.done)
}

// mustComplete returns an entry that must be completed before the next transaction starts, or nil.
// The caller must hold the store's mu.
func (l *leaderTerm) mustComplete() *entry {
	switch {
	case l == nil || l.last == nil:
		return nil
	case l.last.plain() || l.head.takeover:
		return l.last
	case len(l.queue) >= maxQueue:
		return l.queue[0]
	}
	return nil
}

// add appends a transaction based on the head to the queue. The caller must hold the store's mu.
func (l *leaderTerm) add(tx *Tx) {
	next := &link{commit: &Commit{Version: tx.View.version, Events: tx.events}, kinds: tx.kinds, size: tx.size}
	if n := len(l.queue); n > 0 && l.queue[n-1].size+tx.size <= maxEntry {
		e := l.queue[n-1]
		e.actions = append(e.actions, tx.actions...)
		e.links = append(e.links, next)
		e.size += tx.size
		tx.state = e.view.state
		e.view = tx.View
	} else {
		tx.state = rand.Uint64() | 1
		l.last = &entry{base: l.head, view: tx.View, actions: tx.actions, links: []*link{next}, size: tx.size, done: make(chan struct{})}
		l.queue = append(l.queue, l.last)
	}
	l.head = tx.View
}

// propose proposes queued entries, up to maxInFlight. Only one goroutine does so at a time: that of
// an Update, or a new one if entries are queued when another completes.
func (s *Store) propose(l *leaderTerm) {
	defer panics.Fatal()
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.proposing {
		return
	}
	l.proposing = true
	for len(l.queue) > 0 && l.inFlight < maxInFlight {
		e := l.queue[0]
		l.queue[0] = nil
		l.queue = l.queue[1:]
		l.inFlight++
		s.mu.Unlock()
		req := &swarmv1.InternalRaftRequest{Action: e.actions}
		if !e.plain() {
			setStates(req, e.base.state, e.view.state)
		}
		l.proposer.Propose(req, func(index uint64, err error) { s.onProposed(l, e, index, err) })
		s.mu.Lock()
	}
	l.proposing = false
}

// onProposed completes an entry. index and err are the result of the proposal.
func (s *Store) onProposed(l *leaderTerm, e *entry, index uint64, err error) {
	if err != nil {
		err = proposalError(err)
	} else {
		err = s.commit(e, index)
	}
	s.mu.Lock()
	l.inFlight--
	if (err == nil) != (s.term == l) || e.plain() && err == nil && l.head != s.View() {
		// The head includes a lost transaction, or lacks one of an earlier term.
		s.restartTerm()
	}
	if l.last == e {
		l.last = nil
	}
	more := len(l.queue) > 0 && !l.proposing
	s.mu.Unlock()
	e.complete(err)
	if more {
		go s.propose(l)
	}
}

// commit publishes the result of a committed entry, or returns ErrNotLeader if all managers skip it.
func (s *Store) commit(e *entry, index uint64) error {
	if e.plain() {
		e.view.state = index // nothing is based on this view yet
	}
	switch now := s.View(); {
	case now == e.base:
		s.publish(e.view, e.links)
	case !e.plain() && now.state != e.base.state, s.applyActions(e.actions, e.view.state) != nil:
		return ErrNotLeader
	}
	return nil
}

// fieldStates is an extension field of InternalRaftRequest: the state that an entry is based on and
// the one that results from it, 8 bytes each.
const fieldStates protowire.Number = 1000

func setStates(req *swarmv1.InternalRaftRequest, from, to uint64) {
	states := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, from), to)
	req.ProtoReflect().SetUnknown(protowire.AppendBytes(protowire.AppendTag(nil, fieldStates, protowire.BytesType), states))
}

// statesOf returns false for plain entries, and those of Docker's managers.
func statesOf(req *swarmv1.InternalRaftRequest) (from, to uint64, ok bool) {
	for rest := []byte(req.ProtoReflect().GetUnknown()); len(rest) > 0; {
		number, wire, n := protowire.ConsumeTag(rest)
		if n < 0 {
			break
		}
		rest = rest[n:]
		if n = protowire.ConsumeFieldValue(number, wire, rest); n < 0 {
			break
		}
		if states, _ := protowire.ConsumeBytes(rest[:n]); number == fieldStates && wire == protowire.BytesType && len(states) == 16 {
			return binary.BigEndian.Uint64(states), binary.BigEndian.Uint64(states[8:]), true
		}
		rest = rest[n:]
	}
	return 0, 0, false
}
