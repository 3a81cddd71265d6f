package scheduler

import (
	"context"
	"errors"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// apply commits the updates of r in batches. It then releases the reservations made by plan: onCommit
// allocates the resources again when the watch delivers the assigned tasks.
func (s *Scheduler) apply(ctx context.Context, cs *clusterState, r *round) error {
	batches := s.store.Pipeline()
	for rest := r.updates; len(rest) > 0; {
		n := 0
		err := batches.Update(ctx, func(tx *store.Tx) error {
			n = s.fillBatch(tx, rest)
			return nil
		})
		if errors.Is(err, store.ErrTooLarge) {
			err = s.split(ctx, rest[:n])
		}
		if err != nil {
			return err
		}
		rest = rest[n:]
	}
	if err := batches.Wait(ctx); err != nil {
		return err
	}
	for i := range r.updates {
		u := &r.updates[i]
		if u.assigns() {
			cs.nodes.Undo(u.group.requirements, u.placement)
		}
		if u.tooLarge {
			cs.dequeue(u.task.GetId())
		}
	}
	return nil
}

// split retries a batch that was too large for one transaction, by halving it recursively.
func (s *Scheduler) split(ctx context.Context, updates []statusUpdate) error {
	if len(updates) == 1 {
		updates[0].tooLarge = true
		s.log.Error("task does not fit into a transaction and cannot be assigned", "task", updates[0].task.GetId())
		return nil
	}
	for _, half := range [][]statusUpdate{updates[:len(updates)/2], updates[len(updates)/2:]} {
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

func (u *statusUpdate) assigns() bool { return u.status.GetState() == swarmv1.TaskState_ASSIGNED }

// fillBatch applies updates to tx until tx is full. It returns the number of updates consumed.
func (s *Scheduler) fillBatch(tx *store.Tx, updates []statusUpdate) int {
	for i := range updates {
		if tx.Size() >= store.BatchSize {
			return i
		}
		s.applyUpdate(tx, &updates[i])
	}
	return len(updates)
}

// applyUpdate writes one update to tx. It skips the update if a change of the task or the node has
// made it obsolete. The watch delivers that change, and a later round decides again.
func (s *Scheduler) applyUpdate(tx *store.Tx, u *statusUpdate) {
	t := tx.Tasks.Get(u.task.GetId())
	switch {
	case u.group == nil: // an eviction
		planned := u.placement.Node
		if !tasks.Occupies(t) || !tasks.Wanted(t) || !nodeset.Same(tx.Nodes.Get(planned.GetId()), planned) {
			return
		}
	case !needsNode(t):
		return
	}
	t = store.Copy(t)
	t.Status = u.status
	if u.assigns() && !s.assign(tx, t, u) {
		u.group.reported = 0
		return
	}
	if err := tx.Update(t); err != nil {
		s.log.Debug("task status was not stored", "task", t.GetId(), "err", err)
	}
}

// assign sets the node, generic resources and addresses of t, and claims its new volumes. It returns false if
// the node or a volume has changed since the plan, or if t cannot get its addresses and ports.
func (s *Scheduler) assign(tx *store.Tx, t *swarmv1.Task, u *statusUpdate) bool {
	g, nodeID := u.group, u.placement.Node.GetId()
	if !nodeset.Same(tx.Nodes.Get(nodeID), u.placement.Node) {
		return false
	}
	hasVolumes := g.key.task != ""
	if hasVolumes {
		site := volumes.SiteOf(tx.View, s.volumes, t)
		if !site.Allows(nodeID) || site.Node != g.site.Node {
			return false
		}
	}
	t.NodeId, t.AssignedGenericResources = nodeID, u.placement.Generic
	if !s.attach(tx, t, g) {
		return false
	}
	return !hasVolumes || volumes.Claim(tx, s.volumes, t) == nil // it fails only if all of tx does
}

// attach allocates the addresses and ports of t, and reports whether that has succeeded.
func (s *Scheduler) attach(tx *store.Tx, t *swarmv1.Task, g *group) bool {
	if !g.needsNetwork || s.network == nil {
		return true
	}
	if g.networkError != "" && time.Now().Before(g.retryAt) {
		return false // Attach just failed for another task of the group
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
