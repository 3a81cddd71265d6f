package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/containerd/errdefs"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
)

// MaxTransaction is the size limit of a transaction's changes, in bytes.
const MaxTransaction = 3 << 19

// Store is a replicated, transactional object store. It is safe for concurrent use.
type Store struct {
	view    atomic.Pointer[View]
	history history // its lock is held while view is replaced, so that both stay consistent
	edits   atomic.Uint64

	batchTurn chan struct{} // semaphore: one batch at a time, with the pause after it
	txMu      sync.Mutex    // held while the function of a transaction runs
	mu        sync.Mutex    // guards term and its fields; held only briefly
	term      *leaderTerm   // nil while this manager is a follower
}

// New returns an empty store in the follower state.
func New() *Store { return newStore(historySize, maxLag) }

func newStore(kept, slow int) *Store {
	s := &Store{batchTurn: make(chan struct{}, 1)}
	s.view.Store(newView())
	s.history.start(0, kept, slow)
	return s
}

// View returns the committed and applied state.
func (s *Store) View() *View { return s.view.Load() }

// Snapshot is the same as View. It implements the interface of the raft package.
func (s *Store) Snapshot() *View { return s.View() }

// Update runs a transaction on the leader. It calls f once; f must not block. If f returns nil,
// Update returns nil once the changes are committed and visible in View. If f returns an error,
// nothing is changed, and Update returns that error. Results that f has read from tx must not be
// used before Update has returned: they may come from changes that are lost before they are
// committed.
//
// ErrNotLeader and ErrTooLarge mean that nothing was changed. After ErrLeadershipLost or the error
// of ctx, the result is unknown.
func (s *Store) Update(ctx context.Context, f func(tx *Tx) error) error {
	return s.await(ctx, s.execute(ctx, f))
}

// executed is a transaction whose function has returned.
type executed struct {
	term    *leaderTerm
	entry   *entry // must be committed before result may be returned; nil if that can be returned at once
	changed bool
	result  error
}

// await returns the result of a transaction once its entry is committed.
func (s *Store) await(ctx context.Context, x executed) error {
	e := x.entry
	if e == nil {
		return x.result
	}
	s.propose(x.term)
	select {
	case <-e.done:
	default:
		select {
		case <-e.done:
		case <-ctx.Done():
			if x.changed {
				return fmt.Errorf("stopped waiting for the majority of managers, the change may still be made: %w", ctx.Err())
			}
			return ctx.Err()
		}
	}
	switch {
	case e.err == nil:
		return x.result
	case !x.changed:
		return ErrNotLeader
	default:
		return e.err
	}
}

// execute runs f, and queues its changes for the log.
func (s *Store) execute(ctx context.Context, f func(tx *Tx) error) executed {
	l, err := s.lockTx(ctx)
	if err != nil {
		return executed{result: err}
	}
	defer s.txMu.Unlock()
	// Only execute changes the head, and only while it holds txMu.
	tx := begin(l.head, max(l.head.version, l.floor)+1, newEditor(&s.edits), timestamppb.Now())
	accepted := false
	defer func() {
		tx.finished = true
		if !accepted {
			for _, discarded := range tx.onDiscard {
				discarded()
			}
		}
	}()
	err = f(tx)
	defer panics.Fatal() // a panic in f has only discarded tx
	if err == nil {
		err = tx.err
	}
	changed := err == nil && len(tx.actions) > 0
	if changed {
		tx.finish()
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term != l {
		return executed{result: ErrNotLeader}
	}
	if changed {
		l.add(tx)
	}
	accepted = err == nil
	return executed{term: l, entry: l.last, changed: changed, result: err}
}

// lockTx locks txMu once the next transaction may start, and returns the current term.
func (s *Store) lockTx(ctx context.Context) (*leaderTerm, error) {
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		s.txMu.Lock()
		s.mu.Lock()
		l := s.term
		before := l.mustComplete()
		s.mu.Unlock()
		if l != nil && before == nil {
			return l, nil
		}
		s.txMu.Unlock()
		if l == nil {
			return nil, ErrNotLeader
		}
		select {
		case <-before.done:
		case <-ctx.Done():
		}
	}
}

// Apply applies a committed entry that was not proposed through this store, or whose done was
// called with an error. It takes ownership of req. An entry that doesn't match the store's state is
// skipped, on all managers alike. An error means that the entry needs a newer version of skep, and
// this manager must stop.
func (s *Store) Apply(index uint64, req *swarmv1.InternalRaftRequest) error {
	from, to, ok := statesOf(req)
	if !ok {
		to = index
	} else if from != s.View().state {
		return nil
	}
	if len(req.GetAction()) == 0 {
		return nil
	}
	v, last := s.View(), (*swarmv1.Task)(nil)
	for _, a := range req.GetAction() {
		if t := a.GetTask(); t != nil {
			v.share(t, last)
			last = t
		}
	}
	if err := s.applyActions(req.GetAction(), to); errors.Is(err, errdefs.ErrNotImplemented) {
		return fmt.Errorf("apply entry %d: %w", index, err)
	} else if err != nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// The head doesn't include this entry.
	s.restartTerm()
	return nil
}

func (s *Store) applyActions(actions []*swarmv1.StoreAction, state uint64) error {
	next, links, err := replay(s.View(), newEditor(&s.edits), actions)
	if err != nil {
		return err
	}
	next.state = state
	s.publish(next, links)
	return nil
}

func (s *Store) publish(v *View, links []*link) {
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	s.view.Store(v)
	s.history.stateSize = v.Tasks.Len() * eventSize
	for _, l := range links {
		s.history.add(l)
	}
}

// proposalError converts an error of a proposal to the one that Update returns.
func proposalError(err error) error {
	if errors.Is(err, ErrNotLeader) {
		return ErrNotLeader
	}
	return ErrLeadershipLost
}
