package orchestrator

import (
	"iter"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/drain"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// nodeSnapshot implements reconciler.Nodes.
type nodeSnapshot struct {
	view *store.View
	held map[string]*nodeset.Allocation // resources of containers that are not tasks, by node ID
}

func (s *nodeSnapshot) Get(id string) *swarmv1.Node { return s.view.Nodes.Get(id) }

func (s *nodeSnapshot) All() iter.Seq[*swarmv1.Node] { return s.view.Nodes.All() }

// HasReplicas implements reconciler.Nodes.
func (s *nodeSnapshot) HasReplicas(id string) bool { return len(drain.Replicas(s.view, id)) > 0 }

// HasMovingReplicas implements reconciler.Nodes.
func (s *nodeSnapshot) HasMovingReplicas(id string) bool {
	return drain.HasMovingReplicas(s.view, s.Get(id))
}

// Stranded implements reconciler.Nodes.
func (s *nodeSnapshot) Stranded(t *swarmv1.Task) bool { return startorder.Stranded(s.view, t) }

// Blocks implements reconciler.Nodes.
func (s *nodeSnapshot) Blocks(old, next *swarmv1.Task) bool {
	node := s.view.Nodes.Get(old.GetNodeId())
	if node == nil || !tasks.Occupies(old) {
		return false
	}
	g, nodes := s.groupOf(next), s.allocated(node)
	fitsBeside := nodes.Fits(g, node.GetId())
	nodes.Release(node.GetId(), nodeset.AllocationOf(old))
	return !fitsBeside && nodes.Fits(g, node.GetId())
}

// BlocksZone implements reconciler.Nodes.
func (s *nodeSnapshot) BlocksZone(old, next *swarmv1.Task) bool {
	preferences := next.GetSpec().GetPlacement().GetPreferences()
	if len(preferences) == 0 {
		return false
	}
	zoneOf := constraint.Label(preferences[0].GetSpread().GetSpreadDescriptor())
	if zoneOf == nil || !s.Blocks(old, next) {
		return false
	}
	count := s.countByZone(old, zoneOf)
	own, g := count[zoneOf(s.Get(old.GetNodeId()))], s.groupOf(next)
	fitsInFullerZone := false
	for n := range s.All() {
		isFuller := count[zoneOf(n)] > own
		if (isFuller && fitsInFullerZone) || !s.allocated(n).Fits(g, n.GetId()) {
			continue
		}
		if !isFuller {
			return false
		}
		fitsInFullerZone = true
	}
	return fitsInFullerZone
}

// countByZone returns how many other slots of the service of old each zone has. A slot that is being replaced counts
// where its newest task is.
func (s *nodeSnapshot) countByZone(old *swarmv1.Task, zoneOf func(*swarmv1.Node) string) map[string]int {
	newest := map[uint64]*swarmv1.Task{}
	for t := range s.view.Tasks.ByService(old.GetServiceId()) {
		other := newest[t.GetSlot()]
		isNewer := other == nil || t.GetMeta().GetCreatedAt().AsTime().After(other.GetMeta().GetCreatedAt().AsTime())
		if t.GetSlot() != old.GetSlot() && tasks.Wanted(t) && tasks.Occupies(t) && isNewer {
			newest[t.GetSlot()] = t
		}
	}
	count := map[string]int{}
	for _, t := range newest {
		count[zoneOf(s.Get(t.GetNodeId()))]++
	}
	return count
}

func (s *nodeSnapshot) groupOf(t *swarmv1.Task) *nodeset.Group {
	drivers := tasks.NetworkDrivers(t, s.view.Services.Get(t.GetServiceId()), s.view.Networks.Find)
	return nodeset.NewGroup(t, drivers, nodeset.Spread) // the strategy does not matter for one node
}

// allocated returns a set of one node, with the allocations of its tasks and containers.
func (s *nodeSnapshot) allocated(node *swarmv1.Node) *nodeset.Set {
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
	return nodes
}
