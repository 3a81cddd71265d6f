package scheduler

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/tasks"
	"github.com/skep/skep/internal/swarm/placement/nodeset"
)

// Blocks reports whether the task old keeps the task next off its node, by a host port or by the
// service's limit of tasks per node, and next would fit there once old has stopped. It uses none of
// the state of Run, and may be called concurrently with it.
func (s *Scheduler) Blocks(view *store.View, old, next *swarmv1.Task) bool {
	node := view.Nodes.Get(old.GetNodeId())
	if node == nil || !tasks.Occupies(old) {
		return false
	}
	g := nodeset.NewGroup(next, driversOf(view, next), s.strategy)
	if !g.MayConflict() {
		return false
	}
	id, nodes := node.GetId(), nodeset.New()
	nodes.Update(node)
	if held, _ := s.others.Held(); held[id] != nil {
		nodes.Allocate(id, *held[id])
	}
	for t := range view.Tasks.ByNode(id) {
		if tasks.Occupies(t) {
			nodes.Allocate(id, nodeset.AllocationOf(t))
		}
	}
	conflicts := nodes.Conflicts(g, id)
	nodes.Release(id, nodeset.AllocationOf(old))
	return conflicts && nodes.Fits(g, id)
}
