package scheduler

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/tasks"
	"github.com/skep/skep/internal/swarm/placement/nodeset"
)

const (
	// maxConcurrentWrites is the number of concurrent transactions: while one is being replicated,
	// the next is prepared.
	maxConcurrentWrites = 3
	// minBatchTasks is the number of tasks for which another concurrent transaction pays off.
	minBatchTasks = 500
)

// apply stores the changes of a round in batches. Afterwards it releases
// the round's reservations: the tasks' resources are counted when the store's events arrive, like
// those of any other change.
func (s *Scheduler) apply(ctx context.Context, cs *clusterState, r *round) error {
	// The functions passed to Update run one at a time, so rest needs no lock.
	rest := r.updates
	var writing errgroup.Group
	for range min(maxConcurrentWrites, 1+len(r.updates)/minBatchTasks) {
		writing.Go(func() error {
			for more := true; more; {
				var mine []statusUpdate
				err := s.store.UpdateBatch(ctx, func(tx *store.Tx) error {
					n := s.fillBatch(tx, rest)
					mine, rest = rest[:n], rest[n:]
					more = len(rest) > 0
					return nil
				})
				if errors.Is(err, store.ErrTooLarge) {
					err = s.split(ctx, mine)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := writing.Wait(); err != nil {
		return err
	}
	for i := range r.updates {
		st := &r.updates[i]
		if st.assigns() {
			cs.nodes.Undo(st.group.requirements, st.placement)
		}
		if st.tooLarge {
			cs.dequeue(st.task.GetId())
		}
	}
	return nil
}

// split stores updates that did not fit into one transaction in several smaller ones.
func (s *Scheduler) split(ctx context.Context, steps []statusUpdate) error {
	if len(steps) == 1 {
		steps[0].tooLarge = true
		s.log.Error("task does not fit into a transaction and cannot be assigned", "task", steps[0].task.GetId())
		return nil
	}
	for _, half := range [][]statusUpdate{steps[:len(steps)/2], steps[len(steps)/2:]} {
		err := s.store.UpdateBatch(ctx, func(tx *store.Tx) error {
			for i := range half {
				s.applyUpdate(tx, &half[i])
			}
			return nil
		})
		if errors.Is(err, store.ErrTooLarge) {
			err = s.split(ctx, half)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (st *statusUpdate) assigns() bool { return st.status.GetState() == swarmv1.TaskState_ASSIGNED }

// fillBatch applies updates until the transaction is full, and returns their number.
func (s *Scheduler) fillBatch(tx *store.Tx, steps []statusUpdate) int {
	for i := range steps {
		if tx.Size() >= store.BatchSize {
			return i
		}
		s.applyUpdate(tx, &steps[i])
	}
	return len(steps)
}

// applyUpdate stores an update, unless its task or node has changed since the decision. Such
// changes also arrive by the watch, and the task is then scheduled again.
func (s *Scheduler) applyUpdate(tx *store.Tx, st *statusUpdate) {
	t := tx.Tasks.Get(st.task.GetId())
	switch {
	case st.group == nil:
		if !tasks.Occupies(t) || !tasks.Wanted(t) || !nodeset.Same(tx.Nodes.Get(st.placement.Node.GetId()), st.placement.Node) {
			return
		}
	case !needsNode(t):
		return
	}
	t = store.Copy(t)
	t.Status = st.status
	if st.assigns() && !s.assign(tx, t, st) {
		st.group.reported = 0
		return
	}
	if err := tx.Update(t); err != nil {
		s.log.Debug("task status was not stored", "task", t.GetId(), "err", err)
	}
}

// assign sets a task's node, generic resources and addresses.
func (s *Scheduler) assign(tx *store.Tx, t *swarmv1.Task, st *statusUpdate) bool {
	g := st.group
	if !nodeset.Same(tx.Nodes.Get(st.placement.Node.GetId()), st.placement.Node) {
		return false
	}
	t.NodeId, t.AssignedGenericResources = st.placement.Node.GetId(), st.placement.Generic
	if !g.needsNetwork || s.network == nil {
		return true
	}
	if g.networkError != "" && time.Now().Before(g.retryAt) {
		return false // another task of the group was refused just now
	}
	if err := s.network.Attach(tx, t); err != nil {
		g.networkError, g.noNodeFits = err.Error(), false
		g.retryAt = time.Now().Add(g.retry.Next())
		return false
	}
	g.networkError = ""
	g.retry.Reset()
	return true
}
