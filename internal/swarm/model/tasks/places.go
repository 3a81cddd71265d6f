package tasks

import (
	"iter"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Place is where a service has one task at a time: a slot, or a node of a global service.
type Place struct {
	slot uint64
	node string
}

// PlaceOf returns the place of a task of service s.
func PlaceOf(s *swarmv1.Service, t *swarmv1.Task) Place {
	if IsGlobal(s) {
		return Place{slot: t.GetSlot(), node: t.GetNodeId()}
	}
	return Place{slot: t.GetSlot()}
}

// Active reports whether a task runs or is about to.
func Active(t *swarmv1.Task) bool { return Wanted(t) && !Ended(t) }

// Counts reports whether a task belongs to its service as it is now. One that is being removed does not, nor one of
// an earlier run of a job.
func Counts(s *swarmv1.Service, t *swarmv1.Task) bool {
	return t.GetDesiredState() != swarmv1.TaskState_REMOVE && (!IsJob(s) || InRun(s, t))
}

// NotReplaced returns the last task of each slot or node of a service that has no active task, in no particular
// order. It omits nodes that a global service no longer needs. The result of a job counts on any node. all has the
// tasks of the service.
func NotReplaced(s *swarmv1.Service, all iter.Seq[*swarmv1.Task], node func(id string) *swarmv1.Node) []*swarmv1.Task {
	last := map[Place]*swarmv1.Task{}
	for t := range all {
		if !Counts(s, t) {
			continue
		}
		at := PlaceOf(s, t)
		if old := last[at]; old == nil || supersedes(t, old) {
			last[at] = t
		}
	}
	var found []*swarmv1.Task
	for at, t := range last {
		isNeeded := !IsGlobal(s) || IsJob(s) || NodeSuits(node(at.node), s)
		if isNeeded && !Active(t) {
			found = append(found, t)
		}
	}
	return found
}

// OutOfRestarts reports whether a task that was not replaced has exited with 0, although its service should keep
// running. Only the limit of restart attempts leaves such a service down.
func OutOfRestarts(s *swarmv1.Service, t *swarmv1.Task) bool {
	policy := s.GetSpec().GetTask().GetRestart()
	isLimited := !IsJob(s) && policy.GetCondition() == swarmv1.RestartPolicy_ANY && policy.GetMaxAttempts() > 0
	return isLimited && !Wanted(t) && t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE
}

// supersedes reports whether t, rather than another task of its place, says what state the place is in.
func supersedes(t, other *swarmv1.Task) bool {
	switch {
	case Active(t) != Active(other):
		return Active(t)
	case Wanted(t) != Wanted(other):
		return Wanted(t)
	}
	return t.GetMeta().GetCreatedAt().AsTime().After(other.GetMeta().GetCreatedAt().AsTime())
}
