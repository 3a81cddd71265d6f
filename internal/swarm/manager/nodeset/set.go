package nodeset

import (
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Set records the resources and allocations of all nodes. It is not safe for concurrent use.
type Set struct {
	nodes     map[string]*node
	services  map[string]*service
	classes   classes
	orders    []*order
	outdated  []*node  // nodes that updateOrders must re-sort
	changed   []*node  // nodes that the next call of Changed returns
	fullDisks []string // IDs of the nodes with a nearly full disk
	passes    uint64   // number of the current pass
	nodeCount int      // number of nodes in the swarm
}

// service contains the nodes with tasks or recent failures of a service.
type service struct{ nodes map[*node]*serviceNode }

// serviceNode is the state of a service on one node.
type serviceNode struct {
	node    *node
	tasks   int32
	leaving int32 // see Allocation.Leaves
	failures
}

// New returns an empty Set.
func New() *Set {
	s := &Set{nodes: map[string]*node{}, services: map[string]*service{}}
	s.classes.renew()
	return s
}

// Update adds or updates a node.
func (s *Set) Update(object *swarmv1.Node) {
	n := s.node(object.GetId())
	if n.object == nil {
		s.nodeCount++
	}
	if n.object == nil || !Same(n.object, object) {
		s.markChanged(n)
		if len(s.classes.examples) > 2*s.nodeCount+64 {
			s.reclassify()
		}
		n.class = s.classes.of(object)
	}
	n.object = object
	n.ready = object.GetStatus().GetState() == swarmv1.NodeStatus_READY
	n.open = n.ready && tasks.Availability(object) == swarmv1.NodeSpec_ACTIVE
	has := object.GetDescription().GetResources()
	n.cpu, n.memory = has.GetNanoCpus(), has.GetMemoryBytes()
	n.weigh()
	s.setFullDisk(n, extension.DiskOf(object.GetDescription()) != extension.DiskOK)
}

func (s *Set) setFullDisk(n *node, full bool) {
	switch {
	case full && !n.fullDisk:
		s.fullDisks = append(s.fullDisks, n.id)
	case !full && n.fullDisk:
		s.fullDisks = slices.DeleteFunc(s.fullDisks, func(id string) bool { return id == n.id })
	}
	n.fullDisk = full
}

// reclassify rebuilds the classes and discards the orders, which frees unused classes.
func (s *Set) reclassify() {
	s.classes.renew()
	s.orders = nil
	for _, n := range s.nodes {
		n.position.in = false
		s.markChanged(n)
		if n.object != nil {
			n.class = s.classes.of(n.object)
		}
	}
}

// Remove removes a node. Its allocations are kept until they are released.
func (s *Set) Remove(id string) {
	n := s.nodes[id]
	if n == nil || n.object == nil {
		return
	}
	s.nodeCount--
	n.object, n.open, n.ready, n.cpu, n.memory = nil, false, false, 0, 0
	s.setFullDisk(n, false)
	s.markChanged(n)
	s.forget(n)
}

func (s *Set) node(id string) *node {
	n := s.nodes[id]
	if n == nil {
		n = &node{id: id}
		s.nodes[id] = n
	}
	return n
}

// forget deletes n if it has left the swarm and has no allocations.
func (s *Set) forget(n *node) {
	if n.object == nil && n.claims == 0 {
		delete(s.nodes, n.id)
	}
}

// Allocate records an allocation on a node.
func (s *Set) Allocate(nodeID string, c Allocation) { s.allocate(s.node(nodeID), &c, 1) }

// Release removes an allocation recorded by Allocate.
func (s *Set) Release(nodeID string, c Allocation) {
	if n := s.nodes[nodeID]; n != nil {
		s.allocate(n, &c, -1)
		s.forget(n)
	}
}

// Without calls f while an allocation is released. That does not count as a change of its node.
func (s *Set) Without(nodeID string, c Allocation, f func()) {
	n := s.node(nodeID)
	s.account(n, &c, -1)
	f()
	s.account(n, &c, 1)
}

func (s *Set) allocate(n *node, c *Allocation, sign int32) {
	s.markChanged(n)
	s.account(n, c, sign)
}

func (s *Set) account(n *node, c *Allocation, sign int32) {
	s.markOutdated(n)
	n.allocate(c, sign)
	if c.Service == "" || (!c.Runs && !c.Leaves) {
		return
	}
	at := s.serviceNode(c.Service, n)
	if c.Runs {
		at.tasks += sign
	} else {
		at.leaving += sign
	}
	s.removeIfEmpty(c.Service, at)
}

func (s *Set) serviceNode(id string, n *node) *serviceNode {
	svc := s.services[id]
	if svc == nil {
		svc = &service{nodes: map[*node]*serviceNode{}}
		s.services[id] = svc
	}
	at := svc.nodes[n]
	if at == nil {
		at = &serviceNode{node: n}
		svc.nodes[n] = at
	}
	return at
}

// removeIfEmpty deletes the state of service id on a node if it records no tasks and no failures.
func (s *Set) removeIfEmpty(id string, at *serviceNode) {
	if at.tasks > 0 || at.leaving > 0 || len(at.failures) > 0 {
		return
	}
	svc := s.services[id]
	delete(svc.nodes, at.node)
	if len(svc.nodes) == 0 {
		delete(s.services, id)
	}
}

// markChanged queues n for updateOrders and for Changed.
func (s *Set) markChanged(n *node) {
	s.markOutdated(n)
	if !n.changed {
		n.changed = true
		s.changed = append(s.changed, n)
	}
}

func (s *Set) markOutdated(n *node) {
	if !n.outdated {
		n.outdated = true
		s.outdated = append(s.outdated, n)
	}
}

// Changed returns the IDs of the nodes that have changed since the last call. If no node was
// found for a group, a retry needs to check only these nodes.
func (s *Set) Changed() []string {
	ids := make([]string, len(s.changed))
	for i, n := range s.changed {
		ids[i] = n.id
		n.changed = false
	}
	clear(s.changed)
	s.changed = s.changed[:0]
	return ids
}

const (
	// After failureLimit failures of one service version within FailureWindow, a node becomes the
	// last choice for that version.
	failureLimit = 5
	// FailureWindow is the time after which a failure is forgotten.
	FailureWindow = 5 * time.Minute
	// maxFailures is the maximum number of failures that are recorded per service and node.
	maxFailures = 50
)

// failures are the latest failures of a service on one node.
type failures []failure

type failure struct {
	version uint64
	at      time.Time
}

// Failed records the failure of a task of a service version on a node.
func (s *Set) Failed(nodeID, service string, version uint64, at time.Time) {
	n := s.nodes[nodeID]
	if n == nil || n.object == nil || service == "" {
		return
	}
	state := s.serviceNode(service, n)
	if len(state.failures) == maxFailures {
		state.failures = slices.Delete(state.failures, 0, 1)
	}
	state.failures = append(state.failures, failure{version, at})
}

// KeepsFailing reports whether repeated failures have made a node the last choice for a group.
func (s *Set) KeepsFailing(g *Group, nodeID string, now time.Time) bool {
	svc, n := s.services[g.service], s.nodes[nodeID]
	return svc != nil && svc.nodes[n] != nil && svc.nodes[n].recent(g.version, now) > 0
}

// ForgetFailures discards the recorded failures of a removed service.
func (s *Set) ForgetFailures(service string) {
	if svc := s.services[service]; svc != nil {
		for _, at := range svc.nodes {
			at.failures = nil
			s.removeIfEmpty(service, at)
		}
	}
}

// recent returns the number of failures of a version within FailureWindow, or 0 if there are fewer
// than failureLimit. It also deletes expired failures.
func (f *failures) recent(version uint64, now time.Time) (n int32) {
	*f = slices.DeleteFunc(*f, func(x failure) bool { return now.Sub(x.at) >= FailureWindow })
	for _, x := range *f {
		if x.version == version {
			n++
		}
	}
	if n < failureLimit {
		return 0
	}
	return n
}
