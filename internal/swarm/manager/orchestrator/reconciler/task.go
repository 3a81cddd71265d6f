package reconciler

import (
	"cmp"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// specKey has the fields of a task that determine whether it is up to date. Many tasks share them.
type specKey struct {
	spec     *swarmv1.TaskSpec
	endpoint *swarmv1.Endpoint
	service  *swarmv1.Annotations
	prepared bool
}

// isCurrent reports whether a task matches the service's current spec.
func (p *planner) isCurrent(t *swarmv1.Task) bool {
	if p.job {
		return true // a new spec begins a new run
	}
	if tasks.HasVersion(t, p.Service.GetSpecVersion()) {
		return !tasks.HasOtherPorts(p.Service, t)
	}
	key := specKey{t.GetSpec(), t.GetEndpoint(), t.GetServiceAnnotations(), tasks.Prepared(t)}
	current, known := p.matchesSpec[key]
	if !known {
		if p.matchesSpec == nil {
			p.matchesSpec = make(map[specKey]bool)
		}
		current = tasks.UpToDate(p.Service, t)
		p.matchesSpec[key] = current
	}
	if !current || p.global {
		return current
	}
	// The specs may still differ in their constraints. The task is current if its node meets the new ones, or
	// if it has no node.
	n := p.Nodes.Get(t.GetNodeId())
	return n == nil || p.constraints.Match(n)
}

// isFinished reports whether a task's status is final: the task has ended, or its node was removed.
func (p *planner) isFinished(t *swarmv1.Task) bool {
	return tasks.Ended(t) || (t.GetNodeId() != "" && p.Nodes.Get(t.GetNodeId()) == nil)
}

// isWorthWaitingFor reports whether a task may still be serving, on a node that can report its end.
func (p *planner) isWorthWaitingFor(t *swarmv1.Task) bool {
	unreachable := t.GetNodeId() != "" && tasks.NodeDown(p.Nodes.Get(t.GetNodeId()))
	return !tasks.Ended(t) && !unreachable && !p.isTakenOver(t)
}

// mustMove reports whether a task must be replaced because its node was removed, is down or is drained,
// or because its volume is being moved. Tasks of global services stay on nodes that are down or drained.
func (p *planner) mustMove(t *swarmv1.Task) bool {
	if t.GetNodeId() == "" || p.awaitsResult(t) {
		return false
	}
	n := p.Nodes.Get(t.GetNodeId())
	return n == nil || (!p.global && !tasks.NodeKeepsTasks(n)) || p.isDisplaced(t)
}

func (p *planner) isDisplaced(t *swarmv1.Task) bool { return p.Displaced != nil && p.Displaced(t) }

func (p *planner) isTakenOver(t *swarmv1.Task) bool { return p.TakenOver != nil && p.TakenOver(t) }

func isDiscarded(t *swarmv1.Task) bool { return t.GetDesiredState() == swarmv1.TaskState_REMOVE }

func isPending(t *swarmv1.Task) bool { return t.GetStatus().GetState() == swarmv1.TaskState_PENDING }

func hasSucceeded(t *swarmv1.Task) bool {
	return t.GetStatus().GetState() == swarmv1.TaskState_COMPLETE
}

func created(t *swarmv1.Task) time.Time { return t.GetMeta().GetCreatedAt().AsTime() }

// stateSince returns when the task entered its state: by the managers' clock if that is recorded, else
// by its node's clock.
func stateSince(t *swarmv1.Task) time.Time {
	return cmp.Or(t.GetStatus().GetAppliedAt(), t.GetStatus().GetTimestamp()).AsTime()
}

// byAge compares tasks by creation time, the oldest first.
func byAge(a, b *swarmv1.Task) int {
	x, y := a.GetMeta().GetCreatedAt(), b.GetMeta().GetCreatedAt()
	return cmp.Or(
		cmp.Compare(x.GetSeconds(), y.GetSeconds()),
		cmp.Compare(x.GetNanos(), y.GetNanos()),
		cmp.Compare(a.GetId(), b.GetId()),
	)
}
