package simulation

import (
	"bytes"
	"math/rand/v2"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// raftLog simulates the managers' Raft log. Entries are committed after a delay, in order. A leader
// that was replaced may not know it yet. Of the entries that it had proposed, a prefix is committed
// and the rest is lost.
type raftLog struct {
	committed func(*store.Commit) // called for each transaction, in order

	mu             sync.Mutex // guards the fields below
	rng            *rand.Rand
	log            [][]byte
	term           int
	leader         *manager      // nil if there is none
	hanging        *manager      // its writes to the log do not return; it may be nil
	termEnded      chan struct{} // closed at the end of the leader's term
	commitDelay    time.Duration // the longest time to commit an entry
	reliable       bool          // no proposal is refused
	committedStore *store.Store  // has all committed entries
	watch          *store.Watch
}

func newRaftLog(rng *rand.Rand, committed func(*store.Commit)) *raftLog {
	r := &raftLog{rng: rng, committed: committed, termEnded: make(chan struct{}), commitDelay: 5 * time.Millisecond, committedStore: store.New()}
	_, r.watch = r.committedStore.Watch()
	return r
}

// proposal is an entry that is not committed yet.
type proposal struct {
	data []byte
	done func(uint64, error)
	at   time.Time // when a majority has it
}

// proposer proposes the entries of one manager in one term.
type proposer struct {
	log     *raftLog
	term    int
	arrived chan struct{} // capacity 1
	quit    chan struct{}

	// Guarded by the log's mu.
	pending []*proposal
	closed  bool
}

// Propose implements store.Proposer.
func (p *proposer) Propose(req *swarmv1.InternalRaftRequest, done func(uint64, error)) {
	data, err := req.MarshalVT()
	if err != nil {
		panic(err)
	}
	p.log.mu.Lock()
	if p.closed || !p.log.reliable && p.log.rng.IntN(1000) == 0 { // as an overloaded Raft node does
		p.log.mu.Unlock()
		done(0, store.ErrNotLeader)
		return
	}
	at := time.Now().Add(time.Duration(p.log.rng.Int64N(int64(p.log.commitDelay)) + 1))
	if n := len(p.pending); n > 0 && p.pending[n-1].at.After(at) {
		at = p.pending[n-1].at
	}
	p.pending = append(p.pending, &proposal{data, done, at})
	p.log.mu.Unlock()
	select {
	case p.arrived <- struct{}{}:
	default:
	}
}

// run commits proposals until stop is called.
func (p *proposer) run(m *manager) {
	for {
		p.log.mu.Lock()
		var due <-chan time.Time
		if len(p.pending) > 0 && p.log.term == p.term && p.log.hanging != m {
			due = time.After(time.Until(p.pending[0].at))
		}
		p.log.mu.Unlock()
		select {
		case <-p.arrived:
			continue
		case <-p.quit:
			return
		case <-due:
		}
		p.log.mu.Lock()
		if p.log.term != p.term { // a new leader has taken over and decided about the entries
			p.log.mu.Unlock()
			continue
		}
		first := p.pending[0]
		p.pending = p.pending[1:]
		p.log.commit(first.data)
		m.applied++
		index := uint64(len(p.log.log))
		p.log.mu.Unlock()
		first.done(index, nil)
	}
}

// stop fails the pending proposals: their outcome is unknown to this manager.
func (p *proposer) stop() {
	close(p.quit)
	p.log.mu.Lock()
	p.closed = true
	left := p.pending
	p.pending = nil
	p.log.mu.Unlock()
	for _, l := range left {
		l.done(0, store.ErrLeadershipLost)
	}
}

// commit is called with mu held.
func (r *raftLog) commit(data []byte) {
	r.log = append(r.log, data)
	req := &swarmv1.InternalRaftRequest{}
	if err := req.UnmarshalVT(data); err != nil {
		panic(err)
	}
	if err := r.committedStore.Apply(uint64(len(r.log)), req); err != nil {
		panic(err)
	}
	for {
		c, err := r.watch.Next(ended)
		if err != nil {
			return
		}
		r.committed(c)
	}
}

// endTerm ends the leader's term, which the leader may not notice. Some of its pending proposals
// are committed nevertheless.
func (r *raftLog) endTerm() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.term++
	if r.leader == nil {
		return
	}
	pending := r.leader.proposer.pending
	for _, p := range pending[:r.rng.IntN(len(pending)+1)] {
		r.commit(p.data)
	}
	r.leader = nil
	close(r.termEnded)
	r.termEnded = make(chan struct{})
}

// catchUp brings a manager's store up to date, entry by entry or from a snapshot, and returns the
// number of entries. The manager's term must have ended.
func (r *raftLog) catchUp(m *manager) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.log)-m.applied > 50 && r.rng.IntN(2) == 0 {
		var snapshot bytes.Buffer
		if _, err := r.committedStore.View().WriteTo(&snapshot); err != nil {
			panic(err)
		}
		if err := m.store.Restore(&snapshot); err != nil {
			panic(err)
		}
		m.applied = len(r.log)
	}
	for ; m.applied < len(r.log); m.applied++ {
		req := &swarmv1.InternalRaftRequest{}
		if err := req.UnmarshalVT(r.log[m.applied]); err != nil {
			panic(err)
		}
		if err := m.store.Apply(uint64(m.applied+1), req); err != nil {
			panic(err)
		}
	}
	return uint64(len(r.log))
}

// elect makes an up-to-date manager the leader.
func (r *raftLog) elect(m *manager) *proposer {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leader = m
	p := &proposer{log: r, term: r.term, arrived: make(chan struct{}, 1), quit: make(chan struct{})}
	m.proposer = p
	return p
}

// leading returns the leader, and a channel that is closed when its term ends.
func (r *raftLog) leading() (*manager, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leader, r.termEnded
}
