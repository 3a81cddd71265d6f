package logbroker

import (
	"iter"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func empty(s *swarmv1.LogSelector) bool {
	return len(s.GetServiceIds())+len(s.GetNodeIds())+len(s.GetTaskIds()) == 0
}

func selects(s *swarmv1.LogSelector, t *swarmv1.Task) bool {
	return slices.Contains(s.GetServiceIds(), t.GetServiceId()) ||
		slices.Contains(s.GetTaskIds(), t.GetId()) ||
		t.GetNodeId() != "" && slices.Contains(s.GetNodeIds(), t.GetNodeId())
}

// selected yields the selected tasks that exist now. A task may be yielded more than once.
func selected(v *store.View, s *swarmv1.LogSelector) iter.Seq[*swarmv1.Task] {
	return func(yield func(*swarmv1.Task) bool) {
		for _, id := range s.GetServiceIds() {
			for t := range v.Tasks.ByService(id) {
				if !yield(t) {
					return
				}
			}
		}
		for _, id := range s.GetNodeIds() {
			for t := range v.Tasks.ByNode(id) {
				if !yield(t) {
					return
				}
			}
		}
		for _, id := range s.GetTaskIds() {
			if t := v.Tasks.Get(id); t != nil && !yield(t) {
				return
			}
		}
	}
}

// exhausted reports whether no selected task can write any more.
func exhausted(v *store.View, s *swarmv1.LogSelector) bool {
	for _, id := range s.GetServiceIds() {
		if v.Services.Get(id) != nil {
			return false
		}
	}
	for _, id := range s.GetNodeIds() {
		if v.Nodes.Get(id) != nil {
			return false
		}
	}
	for t := range selected(v, s) {
		if !tasks.Ended(t) {
			return false
		}
	}
	return true
}

// hasWritten reports whether a task may have logs. Engines respond to requests for the logs of a
// task without a container only when it has one.
func hasWritten(t *swarmv1.Task) bool {
	switch state := t.GetStatus().GetState(); state {
	case swarmv1.TaskState_STARTING, swarmv1.TaskState_RUNNING, swarmv1.TaskState_COMPLETE, swarmv1.TaskState_FAILED:
		return true
	default:
		return state > swarmv1.TaskState_RUNNING && t.GetStatus().GetContainer().GetContainerId() != ""
	}
}

// available reports whether a node is not known to be down.
func available(n *swarmv1.Node) bool {
	return n != nil && n.GetStatus().GetState() != swarmv1.NodeStatus_DOWN
}
