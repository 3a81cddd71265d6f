package reconciler

import (
	"cmp"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file has the rules for a paused update. A slot that it has not taken over keeps the previous version, also
// when its task crashes or has to move. Otherwise a release that cannot start would cost one replica after
// the other. Such a slot is planned as if the service still had its previous spec.
//
// The same holds while a new version is held back by the start order, for example because its migration has failed.

// recheckHeldBack is the polling interval while a new version is held back. The service that it waits for may get
// ready without any event for this one.
const recheckHeldBack = 3 * time.Second

// previousPlanner returns a planner for the service's previous version, or nil unless an update is paused
// or held back.
func (p *planner) previousPlanner() *planner {
	s := cmp.Or(p.plan.Service, p.Service) // this plan may pause it
	paused := s.GetUpdateStatus().GetState() == swarmv1.UpdateStatus_PAUSED
	if (!paused && !p.HeldBack) || s.GetPreviousSpec() == nil {
		return nil
	}
	if !paused {
		p.requeueAt(p.Now.Add(recheckHeldBack))
	}
	in := p.Input
	in.Service = swarmv1.Shallow(s)
	in.Service.Spec, in.Service.SpecVersion = s.GetPreviousSpec(), s.GetPreviousSpecVersion()
	in.Service.Endpoint = nil // it is that of the new version
	previous := newPlanner(in, p.buffers, p.plan)
	previous.update.paused, previous.update.active, previous.update.tracked = true, false, false
	previous.stopping, previous.discardedAt = p.stopping, p.discardedAt
	previous.update.newFailures = p.update.newFailures
	return previous
}

// keepsPreviousVersion reports whether the slot still has a task of the previous version or an earlier one, or no
// newer version has run since. A slot never returns from a newer version, which may have migrated its data.
func (p *planner) keepsPreviousVersion(slot *taskSlot, previous *planner) bool {
	if previous == nil {
		return false
	}
	if !p.update.paused && tasks.Running(slot.old) {
		return false // the new version waits beside it
	}
	if slot.current != nil && (p.update.paused || tasks.WasAssigned(slot.current)) {
		return false
	}
	if len(slot.tasks) == 0 && p.global { // a new node; a version that is held back could not start there
		return !p.update.paused && previous.constraints.Match(slot.node)
	}
	if len(slot.tasks) == 0 { // the autoscaler has added it
		return !p.update.proven && localvolume.OwnVolume(p.Service) == ""
	}
	isOld := func(t *swarmv1.Task) bool {
		earlier := t.GetSpecVersion().GetIndex() < previous.Service.GetSpecVersion().GetIndex()
		return !p.isCurrent(t) && (earlier || previous.isCurrent(t))
	}
	isActive := func(t *swarmv1.Task) bool { return tasks.Wanted(t) && isOld(t) && !hasAlwaysFailed(t) }
	if slices.ContainsFunc(slot.tasks, isActive) {
		return true
	}
	for _, t := range slices.Backward(slot.tasks) {
		if isOld(t) {
			return !hasAlwaysFailed(t)
		}
		neverRan := extension.NotesOf(t).Unstarted || t.GetStatus().GetState() == swarmv1.TaskState_REJECTED
		if !neverRan && tasks.WasAssigned(t) {
			return false
		}
	}
	return false
}

// hasProvenTask reports whether a slot of a paused update serves with the new version, and is not between crashes.
func (p *planner) hasProvenTask(slot *taskSlot) bool {
	return p.update.paused && tasks.Serves(slot.current) && p.Now.Sub(stateSince(slot.current)) >= minUptime
}

// maxVainRestarts is how often a slot restarts a previous version that has never worked there. After that it gets
// the new version, which may be the correction.
const maxVainRestarts = 5

// hasAlwaysFailed reports whether t has failed, after all earlier tasks of its version have ended early.
func hasAlwaysFailed(t *swarmv1.Task) bool {
	notes := extension.NotesOf(t)
	return tasks.EndedItself(t) && notes.EarlyEnds >= maxVainRestarts && notes.EarlyEnds == notes.Restarts
}

// countOnProbation returns the number of slots that are on probation, and not in flight anyway.
func (p *planner) countOnProbation(slots []taskSlot) (n uint64) {
	for i := range slots {
		if p.isOnProbation(&slots[i]) && !p.isInFlight(&slots[i]) {
			n++
		}
	}
	return n
}

// isOnProbation reports whether a slot has yet to show that it works: its task owes an answer, or it has failed with
// the current spec before. An update that is resumed waits for that, or each attempt would cost one more replica.
// The wait ends, because the next failure pauses the update.
func (p *planner) isOnProbation(slot *taskSlot) bool {
	begins := p.Service.GetUpdateStatus() == nil // only the next plan can pause it
	if p.isAwaited(slot.current) || (begins && tasks.OwesAnswer(slot.current)) {
		return true
	}
	if p.toleratesFailures() {
		return false
	}
	if slot.phase == ended {
		return slot.updated == nil && tasks.EndedItself(slot.last) && p.mayRestart(slot, slot.last)
	}
	decided := slot.updated != nil && slot.updated != slot.current
	if decided || !tasks.Running(slot.current) || extension.NotesOf(slot.current).Restarts == 0 {
		return false
	}
	return p.mustWaitUntil(p.monitorEnd(slot.current))
}

// adopt makes a slot one of this planner's version of the service.
func (p *planner) adopt(slot *taskSlot) {
	kept := slot.tasks
	if held := slot.current; held != nil { // it has no node
		p.stop(slot, held)
		kept = slices.DeleteFunc(slices.Clone(kept), func(t *swarmv1.Task) bool { return t == held })
	}
	*slot = taskSlot{number: slot.number, node: slot.node, tasks: kept, planner: p, change: slot.change}
	p.classify(slot)
}
