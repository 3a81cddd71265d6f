package history

import (
	"fmt"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// RollbackCommand returns the command that takes a stack back from its last deploy. It returns "" if there is nothing
// to go back to, or if that deploy is a rollback itself. The command names its target, so that it does not go further
// back if two people follow the same advice.
func (h History) RollbackCommand(stack string) string {
	last := slices.IndexFunc(h.Deploys, func(d Deploy) bool { return d.Outcome != RolledBack })
	if last < 0 || h.Deploys[last].Restores != 0 {
		return ""
	}
	target, isKept := h.Find(h.Previous())
	if !isKept || target.Outcome != OK {
		return ""
	}
	return fmt.Sprintf("skep rollback %s --to %d", stack, target.Number)
}

// Records are the records of one stack, newest first.
type Records []*Record

// History returns the deploys of the records.
func (all Records) History() History {
	var h History
	for _, r := range all {
		h.Deploys = append(h.Deploys, r.Deploy)
	}
	return h
}

// Origin returns the deploy that has given a service its present version. It looks only at the last deploy that has
// succeeded and at those after it. It returns nil if none of them has, or if a user has changed the service since.
func (all Records) Origin(s *swarmv1.Service) *Record {
	name := s.GetSpec().GetAnnotations().GetName()
	isOwn := func(c Change) bool { return c.Service == name }
	for _, r := range all {
		if r.Outcome != RolledBack && slices.ContainsFunc(r.Changes, isOwn) {
			if r.isOutdatedBy(s) {
				return nil
			}
			return r
		}
		if r.Outcome == OK {
			break
		}
	}
	return nil
}

// isOutdatedBy reports whether a service has been changed by hand after the deploy.
func (r *Record) isOutdatedBy(s *swarmv1.Service) bool {
	for _, stored := range r.Services {
		if stored.Spec.GetAnnotations().GetName() == s.GetSpec().GetAnnotations().GetName() {
			return tasks.ReplacesTasks(stored.Spec.ServiceSpec, s.GetSpec())
		}
	}
	// There is no spec to compare for a job, or after a failure. Changes soon after count as attempts to mend the release.
	return s.GetDeployment().GetAt().AsTime().Sub(r.Began()) > Aftermath
}

// Aftermath is how long after a deploy a new problem of its services is put down to it.
const Aftermath = 24 * time.Hour

// HasUndone reports whether the release that the stack had at a time was rolled back.
func (all Records) HasUndone(at time.Time) bool {
	for _, r := range all {
		if r.Outcome == RolledBack && r.Began().Before(at) && at.Before(r.ended()) {
			return true
		}
		if r.Outcome != OK || r.Restores == 0 || r.Began().Before(at) {
			continue
		}
		target := slices.IndexFunc(all, func(other *Record) bool { return other.Number == r.Restores })
		if target < 0 || all[target].ended().Before(at) {
			return true
		}
	}
	return false
}

// Began returns when the deploy began, by the leader's clock.
func (r *Record) Began() time.Time { return r.Resource.GetMeta().GetCreatedAt().AsTime() }

func (r *Record) ended() time.Time { return r.Resource.GetMeta().GetUpdatedAt().AsTime() }
