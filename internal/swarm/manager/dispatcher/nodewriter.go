package dispatcher

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/store"
)

const (
	// Failed writes are tried maxTries times in all.
	maxTries   = 20
	retryAfter = 100 * time.Millisecond
)

// retry calls write until it succeeds, at most maxTries times. Raft may drop a proposal while this
// manager leads, and returning that error would end the sessions of all nodes.
func retry(ctx context.Context, write func() error) (err error) {
	for range maxTries {
		if err = write(); err == nil {
			return nil
		}
		if err := backoff.Sleep(ctx, retryAfter); err != nil {
			return err
		}
	}
	return err
}

// nodeUpdate is a node's new status. Without a description the node keeps its current one.
type nodeUpdate struct {
	status      *swarmv1.NodeStatus
	description *swarmv1.NodeDescription
}

// appliedTo reports whether n has this status and description already.
func (c nodeUpdate) appliedTo(n *swarmv1.Node) bool {
	return proto.Equal(n.GetStatus(), c.status) && (c.description == nil || proto.Equal(n.GetDescription(), c.description))
}

// nodeWriter writes changed node statuses. While a batch is written, further changes are collected
// for the next batch. A single change is written at once.
type nodeWriter struct {
	store  *store.Store
	wake   wake.Signal // next is not empty
	log    *slog.Logger
	claims claimIndex // used only by run

	mu      sync.Mutex // guards the fields below
	next    *batch     // at most one update for each node
	writing *batch
}

// batch is a set of updates that are written together, in more than one transaction if they are too
// large for one.
type batch struct {
	changes map[string]nodeUpdate
	done    chan struct{} // closed when the batch was written; err is set before
	err     error
}

func newBatch() *batch { return &batch{changes: map[string]nodeUpdate{}, done: make(chan struct{})} }

func newNodeWriter(cfg Config) *nodeWriter {
	return &nodeWriter{store: cfg.Store, log: cfg.Logger, wake: wake.New(), next: newBatch(), writing: newBatch()}
}

// enqueue queues an update, which replaces an earlier one that still waits. It returns the batch
// with the update, or nil if the node has that status already.
func (w *nodeWriter) enqueue(nodeID string, c nodeUpdate) *batch {
	w.mu.Lock()
	defer w.mu.Unlock()
	queued, pending := w.next.changes[nodeID]
	if _, underWay := w.writing.changes[nodeID]; !pending && !underWay && c.appliedTo(w.store.View().Nodes.Get(nodeID)) {
		return nil
	}
	if c.description == nil {
		c.description = queued.description
	}
	w.next.changes[nodeID] = c
	w.wake.Notify()
	return w.next
}

// run writes batches until ctx is canceled. Pending updates are dropped then: callers that wait for
// them observe the end of the term themselves.
func (w *nodeWriter) run(ctx context.Context) error {
	for {
		select {
		case <-w.wake:
		case <-ctx.Done():
			return nil
		}
		w.mu.Lock()
		b := w.next
		w.writing, w.next = b, newBatch()
		w.mu.Unlock()
		b.err = retry(ctx, func() error { return w.write(ctx, b.changes) })
		w.mu.Lock()
		w.writing = newBatch()
		w.mu.Unlock()
		close(b.done)
		if b.err != nil && ctx.Err() == nil {
			return fmt.Errorf("write node statuses: %w", b.err)
		}
	}
}

// write is idempotent, so it may be retried after an error.
func (w *nodeWriter) write(ctx context.Context, changes map[string]nodeUpdate) error {
	view := w.store.View()
	size := func(id string) int { return view.Nodes.Get(id).SizeVT() + changes[id].description.SizeVT() }
	for part := range batches(slices.Collect(maps.Keys(changes)), store.BatchSize, size) {
		if err := w.commit(ctx, part, changes); err != nil {
			return err
		}
	}
	return nil
}

func (w *nodeWriter) commit(ctx context.Context, ids []string, changes map[string]nodeUpdate) error {
	return w.store.UpdateBatch(ctx, func(tx *store.Tx) error {
		w.claims.refresh(tx.View)
		for _, id := range ids {
			old, c := tx.Nodes.Get(id), changes[id]
			if old == nil { // don't recreate removed nodes
				continue
			}
			if c.description != nil {
				c = w.claims.admit(tx.View, old, c)
			}
			if c.appliedTo(old) {
				continue
			}
			if c.status != changes[id].status { // admit has added a conflict
				w.log.Error("node reports the hostname or key of another node", "node", id, "conflict", c.status.GetMessage())
			}
			n := store.Copy(old)
			n.Status = c.status
			if c.description != nil {
				n.Description = c.description
			}
			if err := tx.Update(n); err != nil {
				return err
			}
		}
		return nil
	})
}
