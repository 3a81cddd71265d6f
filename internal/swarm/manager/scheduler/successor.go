package scheduler

import (
	"cmp"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file places successors: tasks that start only after their predecessor has ended (see
// extension.TaskNotes). A successor may use the resources of its predecessor, and no other task may. If both
// are on one node, the node reserves the larger amount of each resource, so either of them can be given up.
//
// A task that starts beside the one that it replaces gets none of its resources. In both cases the old task no
// longer counts for spreading.

// succession is a task that is about to replace another one, and the allocation of that one.
type succession struct {
	next *swarmv1.Task
	// On node, reduced is allocated instead of full. node is empty if the allocation is not reduced.
	node          string
	full, reduced nodeset.Allocation
}

// predecessorOf returns the ID of the task that t waits for, or "".
func predecessorOf(t *swarmv1.Task) string {
	if tasks.Ended(t) {
		return ""
	}
	return extension.Predecessor(t)
}

// replacedBy returns the ID of the task that t is meant to replace, or "". That task may be gone.
func replacedBy(t *swarmv1.Task) string {
	if !tasks.Wanted(t) || tasks.Ended(t) {
		return ""
	}
	return cmp.Or(extension.Predecessor(t), extension.NotesOf(t).Replaces)
}

// competes reports whether t needs something that its predecessor may have. Other successors are placed in
// batches, like all tasks.
func competes(t *swarmv1.Task) bool {
	r := t.GetSpec().GetResources().GetReservations()
	reserves := r.GetNanoCpus() > 0 || r.GetMemoryBytes() > 0 || len(r.GetGeneric()) > 0
	conflicts := t.GetSpec().GetPlacement().GetMaxReplicas() > 0 ||
		slices.ContainsFunc(t.GetEndpoint().GetSpec().GetPorts(), inHostMode)
	return reserves || conflicts || t.GetServiceAnnotations().GetLabels()[skeplabel.Run] != ""
}

// trackSuccession handles a task that changed from old to t. It must be called before the task's allocation
// changes.
func (cs *clusterState) trackSuccession(old, t *swarmv1.Task) {
	cs.restore(old.GetId())
	awaited := replacedBy(old)
	if s := cs.successions[awaited]; s != nil && s.next.GetId() == old.GetId() {
		cs.restore(awaited)
		delete(cs.successions, awaited)
	}
	if id := replacedBy(t); id != "" {
		cs.restore(id)
		cs.successions[id] = &succession{next: t}
		cs.changedSuccessions[id] = true
	}
}

// restore gives a predecessor its full allocation back, until the next round begins.
func (cs *clusterState) restore(id string) {
	s := cs.successions[id]
	if s == nil {
		return
	}
	cs.changedSuccessions[id] = true
	if s.node != "" {
		cs.nodes.Allocate(s.node, s.full)
		cs.nodes.Release(s.node, s.reduced)
		s.node = ""
	}
}

// updateSuccessions reduces the allocations of the predecessors that have changed. The view may be newer than
// cs. That is safe, because a predecessor can only give up what it has.
func (cs *clusterState) updateSuccessions(view *store.View) {
	for id := range cs.changedSuccessions {
		cs.restore(id)
		s, old := cs.successions[id], view.Tasks.Get(id)
		if s == nil || !tasks.Occupies(old) {
			delete(cs.successions, id)
			continue
		}
		full := nodeset.AllocationOf(old)
		s.node, s.full, s.reduced = old.GetNodeId(), full, full
		if predecessorOf(s.next) != "" && tasks.Occupies(s.next) && s.next.GetNodeId() == s.node {
			cs.reduce(s, full.Beyond(nodeset.AllocationOf(s.next)))
			continue
		}
		leaving := full
		leaving.Runs, leaving.Leaves = false, full.Runs
		cs.reduce(s, leaving)
	}
	clear(cs.changedSuccessions)
}

func (cs *clusterState) reduce(s *succession, to nodeset.Allocation) {
	cs.nodes.Allocate(s.node, to)
	cs.nodes.Release(s.node, s.reduced)
	s.reduced = to
}

// maxSuccessorUpdates limits a round, so that a large update does not delay other tasks. Each successor that
// competes takes time in proportion to the nodes of its service.
const maxSuccessorUpdates = 200

// placeSuccessor is placeGroup for a group that may have the resources of its predecessor.
func (cs *clusterState) placeSuccessor(r *round, g *group) {
	if r.successorUpdates >= maxSuccessorUpdates && !g.noNodeFits {
		g.resetAnswers()
		return
	}
	first := len(r.updates)
	s := cs.withoutPredecessor(g, func() { cs.placeGroup(r, g) })
	for _, u := range r.updates[first:] {
		r.successorUpdates++
		if s != nil && u.assigns() && u.placement.Node.GetId() == s.node {
			// The following tasks of this round must not count both.
			reserved := nodeset.AllocationOf(u.task)
			reserved.Generic = u.placement.Generic
			cs.reduce(s, s.full.Beyond(reserved))
			cs.changedSuccessions[predecessorOf(u.task)] = true
		}
	}
}

// withoutPredecessor calls f while the resources that the task of g may take from its predecessor are free. It
// returns their succession, or nil if there are no such resources.
func (cs *clusterState) withoutPredecessor(g *group, f func()) *succession {
	s := cs.successions[predecessorOf(g.first())]
	if s == nil || s.node == "" || s.next.GetId() != g.key.successor {
		f()
		return nil
	}
	reduced := s.reduced
	s.reduced = nodeset.Allocation{} // for allocationOf
	cs.nodes.Without(s.node, reduced, f)
	s.reduced = reduced
	return s
}

// allocationOf returns what is allocated now for a task that occupies a node.
func (cs *clusterState) allocationOf(t *swarmv1.Task) nodeset.Allocation {
	if s := cs.successions[t.GetId()]; s != nil && s.node != "" {
		return s.reduced
	}
	return nodeset.AllocationOf(t)
}
