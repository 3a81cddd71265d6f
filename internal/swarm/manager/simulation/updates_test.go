package simulation

import (
	"fmt"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// updateState is the progress of an update.
type updateState struct {
	version uint64 // of the spec
	// Slots in which the update has stopped a working task, and the new task does not run yet.
	pending map[slotKey]string
}

// checkUpdates checks what a transaction does to services whose spec has changed. r.mu is held.
func (r *invariants) checkUpdates(view *store.View, c *store.Commit) (broken []string) {
	stopped := map[slotKey]*swarmv1.Task{}
	for _, e := range c.Events {
		t, ok := e.Object.(*swarmv1.Task)
		if !ok || t.GetServiceId() == "" {
			continue
		}
		old, _ := e.Old.(*swarmv1.Task)
		if t.GetDesiredState() == swarmv1.TaskState_SHUTDOWN && old.GetDesiredState() < swarmv1.TaskState_SHUTDOWN {
			stopped[slotKeyOf(t)] = old
			if !tasks.Ended(old) {
				r.followed[t.GetId()] = true // the plan for its replacement need not know that it has failed since
			}
			if time.Since(r.displaced[t.GetId()]) < 100*time.Millisecond {
				continue // the stop was planned while a volume required it
			}
			broken = append(broken, r.checkOrder(view, old)...)
			broken = append(broken, r.checkPrepared(view, old)...)
			broken = append(broken, r.checkAnswers(view, old)...)
		}
	}
	for _, e := range c.Events {
		t, ok := e.Object.(*swarmv1.Task)
		if !ok || t.GetServiceId() == "" {
			continue
		}
		s := view.Services.Get(t.GetServiceId())
		if s == nil {
			continue
		}
		u := r.updates[s.GetId()]
		if u == nil {
			u = &updateState{pending: map[slotKey]string{}}
			r.updates[s.GetId()] = u
		}
		if u.version != s.GetSpecVersion().GetIndex() {
			u.version = s.GetSpecVersion().GetIndex()
			for p, id := range u.pending { // the same update continues if the service was only scaled
				paused := view.Nodes.Get(p.node).GetSpec().GetAvailability() == swarmv1.NodeSpec_PAUSE
				if paused || !tasks.UpToDate(s, view.Tasks.Get(id)) { // a new update does not wait for a paused node
					delete(u.pending, p)
				}
			}
		}
		p := slotKeyOf(t)
		old, _ := e.Old.(*swarmv1.Task)
		switch {
		case e.Action == store.Create:
			broken = append(broken, r.checkPaused(view, s, t)...)
			before := stopped[p]
			if before != nil && updatesInPause(s, before, t) {
				broken = append(broken, fmt.Sprintf("%s is replaced by %s, which has the spec of a paused update",
					taskName(before), taskName(t)))
			}
			if before != nil && (before.GetSpecVersion().GetIndex() != t.GetSpecVersion().GetIndex() || before.GetJobIteration().GetIndex() != t.GetJobIteration().GetIndex()) {
				delete(r.restarts, p) // the slot gets another spec, or the job runs again
				r.versions[p] = t.GetSpecVersion().GetIndex()
			} else if before == nil || tasks.Ended(before) {
				broken = append(broken, r.checkRestarts(view, s, t)...)
			}
		case e.Action == store.Update && stopped[p] == old && successorOf(view, old) != nil && serves(view, old):
			before, t := old, successorOf(view, old)
			if r.wasJustExcluded(before) {
				continue
			}
			u.pending[p] = t.GetId()
			if isPaused(s) {
				broken = append(broken, fmt.Sprintf("%s is replaced by %s though the update is paused", taskName(before), taskName(t)))
			}
			constraints, _ := constraint.Parse(s.GetSpec().GetTask().GetPlacement().GetConstraints())
			for p, id := range u.pending {
				// The slot is updated when its node is back, or the service no longer uses it.
				isStopped := stopped[p].GetId() == id // by a later event of this transaction
				if isStopped || r.unreachable[id] || p.node != "" && !wantsNode(constraints, view.Nodes.Get(p.node)) {
					delete(u.pending, p)
				}
			}
			if most := configOf(s).GetParallelism(); most > 0 && uint64(len(u.pending)) > most {
				broken = append(broken, fmt.Sprintf("%s is replaced by %s as number %d of %d at a time", taskName(before), taskName(t), len(u.pending), most))
			}
		case e.Action == store.Update && t.GetDesiredState() == swarmv1.TaskState_REMOVE && old.GetDesiredState() != swarmv1.TaskState_REMOVE:
			delete(u.pending, p) // a user has removed the old task, which showed that the slot is being updated
		case u.pending[p] == t.GetId() && (e.Action == store.Remove || !tasks.Wanted(t) || t.GetStatus().GetState() >= swarmv1.TaskState_RUNNING):
			delete(u.pending, p)
		}
	}
	return broken
}

// updatesInPause reports whether next has the spec of a paused update, and replaces a task of the previous version.
// That is right only if the previous version has failed six times, and never worked in the slot.
func updatesInPause(s *swarmv1.Service, before, next *swarmv1.Task) bool {
	paused := s.GetUpdateStatus().GetState() == swarmv1.UpdateStatus_PAUSED
	hadPrevious := s.GetPreviousSpec() != nil && before.GetSpecVersion().GetIndex() == s.GetPreviousSpecVersion().GetIndex()
	hasCurrent := next.GetSpecVersion().GetIndex() == s.GetSpecVersion().GetIndex()
	notes := extension.NotesOf(before)
	neverWorked := tasks.EndedItself(before) && notes.EarlyEnds >= 5 && notes.EarlyEnds == notes.Restarts
	return paused && hadPrevious && hasCurrent && !tasks.UpToDate(s, before) && !neverWorked
}

// successorOf returns the task that waits for the end of t, or nil.
func successorOf(view *store.View, t *swarmv1.Task) *swarmv1.Task {
	for next := range view.Tasks.ByService(t.GetServiceId()) {
		if extension.Predecessor(next) == t.GetId() && !tasks.Ended(next) {
			return next
		}
	}
	return nil
}

// wantsNode reports whether a global service should have a task on a node, and may start one there.
func wantsNode(constraints constraint.Set, n *swarmv1.Node) bool {
	return constraints.Match(n) && tasks.Availability(n) == swarmv1.NodeSpec_ACTIVE
}

func configOf(s *swarmv1.Service) *swarmv1.UpdateConfig {
	switch s.GetUpdateStatus().GetState() {
	case swarmv1.UpdateStatus_ROLLBACK_STARTED, swarmv1.UpdateStatus_ROLLBACK_PAUSED, swarmv1.UpdateStatus_ROLLBACK_COMPLETED:
		return s.GetSpec().GetRollback()
	}
	return s.GetSpec().GetUpdate()
}

// serves reports whether a task is running on a node where it may.
func serves(view *store.View, t *swarmv1.Task) bool {
	n := view.Nodes.Get(t.GetNodeId())
	return t.GetStatus().GetState() == swarmv1.TaskState_RUNNING && n.GetStatus().GetState() == swarmv1.NodeStatus_READY &&
		tasks.Availability(n) != swarmv1.NodeSpec_DRAIN && !isDisplaced(view, t)
}

// checkOrder checks that with start-first the new task has been running before the old one is asked
// to stop. The new one may have ended since.
func (r *invariants) checkOrder(view *store.View, t *swarmv1.Task) (broken []string) {
	s := view.Services.Get(t.GetServiceId())
	if configOf(s).GetOrder() != swarmv1.UpdateConfig_START_FIRST || !serves(view, t) {
		return nil
	}
	next := successorOf(view, t)
	if next != nil && next.GetMeta().GetCreatedAt().AsTime().Before(s.GetUpdateStatus().GetStartedAt().AsTime()) {
		return nil // an earlier update to the same spec has begun to replace it, in its own order
	}
	if extension.NotesOf(next).NeedsRoom && (isScarce(t) || isScarce(next)) {
		r.counts["tasks that made room for their successor"]++
		return nil
	}
	isUnshared := func(m mount) bool {
		return isSoleWriter(s.GetSpec(), m) || m.writes && tasks.IsGlobal(s) || isSoleWriter(s.GetPreviousSpec(), m)
	}
	if slices.ContainsFunc(mountsOf(t), isUnshared) {
		return nil
	}
	constraints, err := constraint.Parse(s.GetSpec().GetTask().GetPlacement().GetConstraints())
	if err != nil || !constraints.Match(view.Nodes.Get(t.GetNodeId())) || time.Since(r.changed[t.GetNodeId()]) < time.Second {
		return nil // it has to stop anyway, or had to a moment ago
	}
	for other := range view.Tasks.ByService(s.GetId()) {
		if state := other.GetStatus().GetState(); slotKeyOf(other) == slotKeyOf(t) && other.GetId() != t.GetId() &&
			(state == swarmv1.TaskState_RUNNING || state == swarmv1.TaskState_COMPLETE || state == swarmv1.TaskState_FAILED) {
			return nil
		}
	}
	return []string{fmt.Sprintf("%s is to stop, and nothing runs yet in its place", taskName(t))}
}

// checkPrepared checks that an update stops a running task only if another task of its slot is prepared. That
// one may have ended since.
func (r *invariants) checkPrepared(view *store.View, t *swarmv1.Task) (broken []string) {
	s := view.Services.Get(t.GetServiceId())
	if s == nil || tasks.IsJob(s) || skeplabel.IsStopped(s) || !serves(view, t) || time.Since(r.changed[t.GetNodeId()]) < time.Second {
		return nil
	}
	constraints, _ := constraint.Parse(s.GetSpec().GetTask().GetPlacement().GetConstraints())
	if global(t) && !constraints.Match(view.Nodes.Get(t.GetNodeId())) {
		return nil // it gets no successor
	}
	for other := range view.Tasks.ByService(s.GetId()) {
		sameSlot := slotKeyOf(other) == slotKeyOf(t) && other.GetId() != t.GetId()
		wanted := tasks.Wanted(other) || time.Since(r.stopRequested[other.GetId()]) < time.Second
		if sameSlot && wanted && r.prepared[other.GetId()] {
			return nil
		}
	}
	return []string{fmt.Sprintf("%s is to stop, and no task is prepared in its place", taskName(t))}
}

// isScarce reports whether a task needs something that a node can run out of.
func isScarce(t *swarmv1.Task) bool {
	return hasPort(t) || reserved(t) > 0 || gpusOf(t) > 0 || t.GetSpec().GetPlacement().GetMaxReplicas() > 0
}

// hasPort reports whether a task has a host port.
func hasPort(t *swarmv1.Task) bool {
	return slices.ContainsFunc(t.GetEndpoint().GetSpec().GetPorts(), func(p *swarmv1.PortConfig) bool {
		return p.GetPublishMode() == swarmv1.PortConfig_HOST
	})
}

// checkRestarts checks that a task is replaced no more often than the restart policy allows, even
// if the leader changes.
func (r *invariants) checkRestarts(view *store.View, s *swarmv1.Service, t *swarmv1.Task) []string {
	policy := s.GetSpec().GetTask().GetRestart()
	if policy.GetMaxAttempts() == 0 || policy.GetWindow().AsDuration() > 0 {
		return nil
	}
	var before *swarmv1.Task
	for other := range view.Tasks.ByService(s.GetId()) {
		if other.GetJobIteration().GetIndex() != t.GetJobIteration().GetIndex() {
			continue // each run of a job has its own attempts
		}
		if slotKeyOf(other) == slotKeyOf(t) && other.GetStatus().GetState() == swarmv1.TaskState_RUNNING && !serves(view, other) {
			return nil // it replaces a task of the old spec, which has to leave its node
		}
		if slotKeyOf(other) == slotKeyOf(t) && other.GetId() != t.GetId() && other.GetDesiredState() != swarmv1.TaskState_REMOVE &&
			(before == nil || before.GetMeta().GetCreatedAt().AsTime().Before(other.GetMeta().GetCreatedAt().AsTime())) {
			before = other
		}
	}
	p := slotKeyOf(t)
	last := r.versions[p] // its task may be removed already
	r.versions[p] = t.GetSpecVersion().GetIndex()
	if before == nil || last != r.versions[p] || before.GetSpecVersion().GetIndex() != t.GetSpecVersion().GetIndex() {
		delete(r.restarts, p)
		return nil
	}
	if from := view.Tasks.Get(extension.NotesOf(t).Replaces); tasks.Running(from) && tasks.UpToDate(s, from) {
		return nil // another attempt to move a running task is no restart
	}
	// If a user removes the replacement, another one replaces the same failed task.
	// The plan for a drain may be from just before the task failed.
	justDrained := tasks.Availability(view.Nodes.Get(before.GetNodeId())) == swarmv1.NodeSpec_DRAIN &&
		time.Since(r.changed[before.GetNodeId()]) < time.Second
	if tasks.EndedItself(before) && !r.followed[before.GetId()] && !justDrained {
		r.followed[before.GetId()] = true
		r.restarts[p]++
	}
	if n := r.restarts[p]; n > policy.GetMaxAttempts() {
		return []string{fmt.Sprintf("%s is restart %d of %d", taskName(t), n, policy.GetMaxAttempts())}
	}
	return nil
}
