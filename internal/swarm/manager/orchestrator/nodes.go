package orchestrator

import (
	"iter"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/tasks"
	"github.com/skep/skep/internal/swarm/placement/nodeset"
)

// nodeSnapshot implements reconciler.Nodes.
type nodeSnapshot struct {
	view *store.View
	held map[string]*nodeset.Allocation // resources of containers that are not tasks, by node ID
}

func (s *nodeSnapshot) Get(id string) *swarmv1.Node { return s.view.Nodes.Get(id) }

func (s *nodeSnapshot) All() iter.Seq[*swarmv1.Node] { return s.view.Nodes.All() }

// Blocks implements reconciler.Nodes.
func (s *nodeSnapshot) Blocks(old, next *swarmv1.Task) bool {
	node := s.view.Nodes.Get(old.GetNodeId())
	if node == nil || !tasks.Occupies(old) {
		return false
	}
	drivers := tasks.NetworkDrivers(next, s.view.Services.Get(next.GetServiceId()), s.view.Networks.Find)
	g := nodeset.NewGroup(next, drivers, nodeset.Spread) // the strategy does not matter for one node
	id, nodes := node.GetId(), nodeset.New()
	nodes.Update(node)
	if held := s.held[id]; held != nil {
		nodes.Allocate(id, *held)
	}
	for t := range s.view.Tasks.ByNode(id) {
		if tasks.Occupies(t) {
			nodes.Allocate(id, nodeset.AllocationOf(t))
		}
	}
	fitsBeside := nodes.Fits(g, id)
	nodes.Release(id, nodeset.AllocationOf(old))
	return !fitsBeside && nodes.Fits(g, id)
}
