package store

import (
	"context"
	"time"
)

// BatchSize is the size in bytes at which a transaction of background work should take no more changes. Other
// transactions then wait a few milliseconds for it.
const BatchSize = 128 << 10

const (
	// maxBatchPause limits the time between two batches.
	maxBatchPause = 20 * time.Millisecond
	// maxUncommitted is how many batches of a Pipeline may wait for their commit. Users' requests wait behind them.
	maxUncommitted = 6
)

// UpdateBatch is Update for background work, such as starting thousands of tasks. However many batches
// wait, a call of Update waits for only one of them. After a large batch, the next one waits twice as
// long as that took, which leaves processors for requests and heartbeats.
func (s *Store) UpdateBatch(ctx context.Context, f func(tx *Tx) error) error {
	return s.await(ctx, s.executeBatch(ctx, f))
}

func (s *Store) executeBatch(ctx context.Context, f func(tx *Tx) error) executed {
	select {
	case s.batchTurn <- struct{}{}:
	case <-ctx.Done():
		return executed{result: ctx.Err()}
	}
	defer s.endBatchTurn(time.Now())
	return s.execute(ctx, f)
}

func (s *Store) endBatchTurn(began time.Time) {
	if took := time.Since(began); took < time.Millisecond {
		<-s.batchTurn
	} else {
		time.AfterFunc(min(2*took, maxBatchPause), func() { <-s.batchTurn })
	}
}

// Pipeline runs batches in order, without waiting for the commit of each. Otherwise slow commits would make the
// work trickle, and in small portions it costs managers and nodes several times as much.
//
// It is for one goroutine. After an error of a commit, any of the batches may be lost.
type Pipeline struct {
	store       *Store
	uncommitted []executed // oldest first
}

// Pipeline returns a new pipeline. The caller must end with its Wait to learn whether all batches were committed.
func (s *Store) Pipeline() *Pipeline { return &Pipeline{store: s} }

// Update is like [Store.UpdateBatch], but returns nil before the changes are committed. It may also return the error
// of an earlier batch, without calling f.
func (p *Pipeline) Update(ctx context.Context, f func(tx *Tx) error) error {
	if err := p.waitUntil(ctx, maxUncommitted-1); err != nil {
		return err
	}
	x := p.store.executeBatch(ctx, f)
	if x.result != nil {
		return p.store.await(ctx, x)
	}
	if x.entry != nil {
		p.store.propose(x.term)
		p.uncommitted = append(p.uncommitted, x)
	}
	return nil
}

// Wait returns nil once all batches are committed.
func (p *Pipeline) Wait(ctx context.Context) error { return p.waitUntil(ctx, 0) }

// waitUntil waits until at most that many batches are left.
func (p *Pipeline) waitUntil(ctx context.Context, left int) error {
	for ; len(p.uncommitted) > left; p.uncommitted = p.uncommitted[1:] {
		if err := p.store.await(ctx, p.uncommitted[0]); err != nil {
			return err
		}
		p.uncommitted[0] = executed{} // its entry refers to an old view
	}
	return nil
}
