package scheduler

import (
	"context"
	"errors"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// apply commits the updates of r in batches. It then releases the reservations made by plan: onCommit
// allocates the resources again when the watch delivers the assigned tasks.
func (s *Scheduler) apply(ctx context.Context, cs *clusterState, r *round) error {
	batches := s.store.Pipeline()
	for rest := r.updates; len(rest) > 0; {
		n, err := s.writeBatch(ctx, cs, batches, rest)
		if errors.Is(err, store.ErrTooLarge) {
			s.log.Error("task does not fit into a transaction and cannot be assigned", "task", rest[0].task.GetId())
			cs.dequeue(rest[0].task.GetId())
		} else if err != nil {
			return err
		}
		rest = rest[n:]
	}
	if err := batches.Wait(ctx); err != nil {
		return err
	}
	for _, u := range r.updates {
		if u.assigns() {
			cs.nodes.Undo(u.group.requirements, u.placement)
		}
	}
	return nil
}

// writeBatch writes the first n updates in one transaction, and halves a batch that turns out too large. It returns
// 1 and store.ErrTooLarge if the first update alone is too large.
func (s *Scheduler) writeBatch(ctx context.Context, cs *clusterState, p *store.Pipeline, updates []statusUpdate) (n int, err error) {
	err = p.Update(ctx, func(tx *store.Tx) error {
		for n = 0; n < len(updates) && tx.Size() < store.BatchSize; n++ {
			cs.visit(updates[n].task, func() { s.applyUpdate(tx, &updates[n]) })
		}
		return nil
	})
	if errors.Is(err, store.ErrTooLarge) && n > 1 {
		return s.writeBatch(ctx, cs, p, updates[:n/2])
	}
	return n, err
}

func (u *statusUpdate) assigns() bool { return u.status.GetState() == swarmv1.TaskState_ASSIGNED }

// applyUpdate writes one update to tx. It skips the update if a change of the task or the node has
// made it obsolete. The watch delivers that change, and a later round decides again.
func (s *Scheduler) applyUpdate(tx *store.Tx, u *statusUpdate) {
	t := tx.Tasks.Get(u.task.GetId())
	if !u.appliesTo(tx, t) {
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

// appliesTo reports whether u is still valid for t, the current version of its task.
func (u *statusUpdate) appliesTo(tx *store.Tx, t *swarmv1.Task) bool {
	if u.status.GetState() != swarmv1.TaskState_REJECTED {
		return needsNode(t)
	}
	evictedFrom := u.placement.Node
	return tasks.Occupies(t) && tasks.Wanted(t) && nodeset.Same(tx.Nodes.Get(evictedFrom.GetId()), evictedFrom)
}

// assign sets the node, generic resources and addresses of t, and claims its new volumes. It returns false if
// the node or a volume has changed since the plan, or if t cannot get its addresses and ports.
func (s *Scheduler) assign(tx *store.Tx, t *swarmv1.Task, u *statusUpdate) bool {
	g, nodeID := u.group, u.placement.Node.GetId()
	if !nodeset.Same(tx.Nodes.Get(nodeID), u.placement.Node) {
		return false
	}
	if g.hasVolumes() {
		site := tasksite.SiteOf(tx.View, s.volumes, t)
		if !site.Allows(nodeID) || site.Node != g.site.Node {
			return false
		}
	}
	t.NodeId, t.AssignedGenericResources = nodeID, u.placement.Generic
	if u.awayFromHome {
		notes := extension.NotesOf(t)
		notes.AwayFromHome = true
		extension.SetNotes(t, notes)
	}
	if !s.attach(tx, t, g) {
		return false
	}
	return !g.hasVolumes() || tasksite.Claim(tx, s.volumes, t) == nil // it fails only if all of tx does
}

// attach allocates the addresses and ports of t, and reports whether that has succeeded.
func (s *Scheduler) attach(tx *store.Tx, t *swarmv1.Task, g *group) bool {
	if !g.needsNetwork || s.network == nil {
		return true
	}
	if g.networkError != nil && time.Now().Before(g.retryAt) {
		return false // Attach just failed for another task of the group
	}
	if err := s.network.Attach(tx, t); err != nil {
		g.networkError = err
		g.retryAt = time.Now().Add(g.retry.Next())
		return false
	}
	g.networkError = nil
	g.retry.Reset()
	return true
}
