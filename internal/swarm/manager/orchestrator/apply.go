package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/orchestrator/reconciler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// action is one atomic write of a plan: either the service, or a change of its tasks.
type action struct {
	serviceID string
	expected  *swarmv1.Service // the action is skipped if the stored service differs; nil if removed
	service   *swarmv1.Service
	change    *reconciler.Change
}

// actionsOf returns the writes of a plan for the given service, and gives the new tasks their IDs.
func actionsOf(id string, service *swarmv1.Service, plan reconciler.Plan) (actions []action) {
	if plan.Service != nil {
		actions = append(actions, action{serviceID: id, expected: service, service: plan.Service})
		service = plan.Service // the changes are valid only after this write
	}
	actions = slices.Grow(actions, len(plan.Changes))
	for _, c := range plan.Changes {
		if c.Place != nil {
			tasks.SetID(c.Place)
			notes := extension.NotesOf(c.Place)
			notes.Anonymous = localvolume.AnonymousOf(service, swarmv1.TaskPlace(c.Place))
			extension.SetNotes(c.Place, notes)
		}
		actions = append(actions, action{serviceID: id, expected: service, change: c})
	}
	return actions
}

// apply writes actions to the store, in few transactions. It returns the services with skipped actions,
// which need a new plan.
func (o *Orchestrator) apply(ctx context.Context, actions []action) (stale map[string]bool, err error) {
	stale = make(map[string]bool)
	batches := o.store.Pipeline()
	cursor := panics.CursorOf(ctx)
	for len(actions) > 0 {
		n, skipped := 0, make(map[string]bool)
		err := batches.Update(ctx, func(tx *store.Tx) error {
			for size := 0; n < len(actions); n++ {
				size += actions[n].size()
				if n > 0 && size > store.BatchSize {
					break
				}
				var ok bool
				var err error
				cursor.Visit(nameOf(actions[n].serviceID, actions[n].expected), func() { ok, err = actions[n].apply(tx) })
				if err != nil {
					return err
				}
				if !ok {
					skipped[actions[n].serviceID] = true
				}
			}
			return nil
		})
		if errors.Is(err, store.ErrTooLarge) && n <= 1 {
			o.log.Error("change of a service exceeds the size limit of transactions; skipping it",
				"service", actions[0].serviceID)
			n, err = 1, nil
		}
		if err != nil {
			return nil, fmt.Errorf("store changes of services: %w", err)
		}
		for id := range skipped {
			stale[id] = true
		}
		actions = actions[n:]
	}
	if err := batches.Wait(ctx); err != nil {
		return nil, fmt.Errorf("store changes of services: %w", err)
	}
	return stale, nil
}

// metaOverhead is the approximate size of the metadata that the store adds to each object.
const metaOverhead = 64

// size estimates how many bytes an action adds to a transaction.
func (a *action) size() int {
	if a.service != nil {
		return a.service.SizeVT()
	}
	n := 0
	if a.change.Place != nil {
		n += a.change.Place.SizeVT() + metaOverhead
	}
	for t := range a.change.Existing {
		n += t.SizeVT() + metaOverhead
	}
	return n
}

// apply writes an action to tx. It writes nothing and returns false if the service has changed since
// the plan was made, or a task that the action starts, stops or deletes.
func (a *action) apply(tx *store.Tx) (bool, error) {
	stored := tx.Services.Get(a.serviceID)
	if !sameService(stored, a.expected) {
		return false, nil
	}
	if a.service != nil {
		s := store.Copy(stored)
		s.UpdateStatus, s.JobStatus = a.service.GetUpdateStatus(), a.service.GetJobStatus()
		s.Spec, s.SpecVersion = a.service.GetSpec(), a.service.GetSpecVersion()
		s.PreviousSpec, s.PreviousSpecVersion = a.service.GetPreviousSpec(), a.service.GetPreviousSpecVersion()
		s.FailedVersion = a.service.GetFailedVersion()
		return true, tx.Update(s)
	}
	if a.change.Discard != nil {
		return true, discard(tx, tx.Tasks.Get(a.change.Discard.GetId()))
	}
	for t := range a.change.Existing {
		if !sameTask(tx.Tasks.Get(t.GetId()), t) {
			return false, nil
		}
	}
	return true, applyChange(tx, stored, a.change)
}

func applyChange(tx *store.Tx, service *swarmv1.Service, c *reconciler.Change) error {
	for _, s := range c.Stop {
		t := withDesiredState(tx, s.Task, swarmv1.TaskState_SHUTDOWN)
		extension.SetNotes(t, s.Notes)
		if err := tx.Update(t); err != nil {
			return err
		}
	}
	for _, t := range c.Delete {
		if err := tx.Delete(t); err != nil {
			return err
		}
	}
	switch {
	case c.Place != nil:
		return tx.Create(c.Place)
	case c.Start != nil:
		t := withDesiredState(tx, c.Start, tasks.RunState(service))
		notes := extension.NotesOf(t)
		notes.StopDeferred = false
		extension.SetNotes(t, notes)
		return tx.Update(t)
	}
	return nil
}

// discard deletes t or marks it for removal, in whatever state it is now: the plan counts its slot as gone.
func discard(tx *store.Tx, t *swarmv1.Task) error {
	switch {
	case t == nil:
		return nil
	case !tasks.WasAssigned(t):
		return tx.Delete(t)
	}
	notes := extension.NotesOf(t)
	notes.Unstarted = notes.Unstarted || extension.Predecessor(t) != ""
	t = withDesiredState(tx, t, swarmv1.TaskState_REMOVE)
	extension.SetNotes(t, notes)
	return tx.Update(t)
}

// withDesiredState returns a copy of the stored version of a task, with another desired state.
func withDesiredState(tx *store.Tx, planned *swarmv1.Task, state swarmv1.TaskState) *swarmv1.Task {
	t := store.Copy(tx.Tasks.Get(planned.GetId()))
	t.DesiredState = state
	return t
}

// sameService reports whether two versions of a service are equal in all that a plan depends on. Stored
// messages are immutable, so it compares pointers.
func sameService(a, b *swarmv1.Service) bool {
	if a == nil || b == nil {
		return a == b
	}
	sameSpecs := a.GetSpec() == b.GetSpec() && a.GetPreviousSpec() == b.GetPreviousSpec()
	sameStatus := a.GetJobStatus() == b.GetJobStatus() && a.GetUpdateStatus() == b.GetUpdateStatus()
	return sameSpecs && sameStatus && slices.Equal(a.GetAnonymousVolumes(), b.GetAnonymousVolumes())
}

// sameTask is like sameService for tasks. stored is nil if the task was deleted.
func sameTask(stored, planned *swarmv1.Task) bool {
	if stored == nil {
		return false
	}
	sameStatus := stageOf(stored) == stageOf(planned) && tasks.Ready(stored) == tasks.Ready(planned)
	sameNode := stored.GetNodeId() == planned.GetNodeId()
	return sameStatus && sameNode && stored.GetDesiredState() == planned.GetDesiredState()
}
