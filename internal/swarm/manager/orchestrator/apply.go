package orchestrator

import (
	"context"
	"errors"
	"fmt"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// action is one part of a plan: a change of the service, or a step.
type action struct {
	serviceID string
	planned   *swarmv1.Service // the service as the plan expects it; nil if removed
	changed   *swarmv1.Service // nil for a step
	step      *step
}

// apply writes actions to the store, in few transactions. It returns the services that have changed
// since their plan was made, so that some of their actions were skipped.
func (o *Orchestrator) apply(ctx context.Context, actions []action) (stale map[string]bool, err error) {
	stale = make(map[string]bool)
	for len(actions) > 0 {
		n, refused := 0, make(map[string]bool)
		err := o.store.UpdateBatch(ctx, func(tx *store.Tx) error {
			for size := 0; n < len(actions); n++ {
				if size += actions[n].size(); n > 0 && size > store.BatchSize {
					break
				}
				ok, err := actions[n].apply(tx)
				if err != nil {
					return err
				}
				if !ok {
					refused[actions[n].serviceID] = true
				}
			}
			return nil
		})
		if errors.Is(err, store.ErrTooLarge) && n <= 1 {
			o.log.Error("change of a service exceeds the size limit of transactions; skipping it", "service", actions[0].serviceID)
			n, err = 1, nil
		}
		if err != nil {
			return nil, fmt.Errorf("store changes of services: %w", err)
		}
		for id := range refused {
			stale[id] = true
		}
		actions = actions[n:]
	}
	return stale, nil
}

func (e *action) size() int {
	if e.changed != nil {
		return e.changed.SizeVT()
	}
	n := 0
	if e.step.create != nil {
		n += e.step.create.SizeVT() + metaOverhead
	}
	for _, r := range e.step.setDesiredState {
		n += r.task.SizeVT() + metaOverhead
	}
	for _, t := range e.step.remove {
		n += t.SizeVT() + metaOverhead
	}
	return n
}

const metaOverhead = 64

// apply writes an action to tx. It does nothing and returns false if the service or a task has
// changed since the plan was made.
func (e *action) apply(tx *store.Tx) (bool, error) {
	now := tx.Services.Get(e.serviceID)
	if (now == nil) != (e.planned == nil) || now.GetSpec() != e.planned.GetSpec() || now.GetJobStatus() != e.planned.GetJobStatus() ||
		now.GetUpdateStatus() != e.planned.GetUpdateStatus() {
		return false, nil
	}
	if e.changed != nil {
		s := store.Copy(now)
		s.UpdateStatus, s.JobStatus = e.changed.GetUpdateStatus(), e.changed.GetJobStatus()
		s.Spec, s.SpecVersion = e.changed.GetSpec(), e.changed.GetSpecVersion()
		s.PreviousSpec, s.PreviousSpecVersion = e.changed.GetPreviousSpec(), e.changed.GetPreviousSpecVersion()
		return true, tx.Update(s)
	}
	return e.step.apply(tx)
}

func (s *step) apply(tx *store.Tx) (bool, error) {
	for _, r := range s.setDesiredState {
		if !isUnchanged(tx, r.task) {
			return false, nil
		}
	}
	for _, t := range s.remove {
		if !isUnchanged(tx, t) {
			return false, nil
		}
	}
	for _, r := range s.setDesiredState {
		t := store.Copy(tx.Tasks.Get(r.task.GetId()))
		t.DesiredState = r.to
		if r.updateFailed {
			notes := extension.NotesOf(t)
			notes.UpdateFailed = true
			extension.SetNotes(t, notes)
		}
		if err := tx.Update(t); err != nil {
			return false, err
		}
	}
	for _, t := range s.remove {
		if err := tx.Delete(t); err != nil {
			return false, err
		}
	}
	if s.create != nil {
		return true, tx.Create(s.create)
	}
	return true, nil
}

// isUnchanged reports whether everything that the plan depends on is the same for a task as when
// the plan was made.
func isUnchanged(tx *store.Tx, t *swarmv1.Task) bool {
	now := tx.Tasks.Get(t.GetId())
	return now == t || now != nil && now.GetDesiredState() == t.GetDesiredState() && now.GetNodeId() == t.GetNodeId() && phaseOf(now) == phaseOf(t)
}
