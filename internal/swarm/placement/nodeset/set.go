package nodeset

import (
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Set records the resources and allocations of all nodes. It is not safe for concurrent use.
type Set struct {
	nodes    map[string]*node
	services map[string]*service
	classes  classes
	orders   []*order
	// outdated contains the nodes whose position in the orders is outdated, changed those that
	// Changed will return.
	outdated, changed []*node
	passes            uint64
	nodeCount         int // number of nodes in the swarm
}

// service contains the nodes with tasks or recent failures of a service.
type service struct{ nodes map[*node]*serviceNode }

// serviceNode is the state of a service on one node.
type serviceNode struct {
	node  *node
	tasks int32
	failures
}

// New returns an empty Set.
func New() *Set {
	f := &Set{nodes: map[string]*node{}, services: map[string]*service{}}
	f.classes.renew()
	return f
}

// Update adds or updates a node.
func (f *Set) Update(object *swarmv1.Node) {
	n := f.node(object.GetId())
	if n.object == nil {
		f.nodeCount++
	}
	if n.object == nil || !Same(n.object, object) {
		f.markChanged(n)
		if len(f.classes.examples) > 2*f.nodeCount+64 {
			f.reclassify()
		}
		n.class = f.classes.of(object)
	}
	n.object = object
	n.ready = object.GetStatus().GetState() == swarmv1.NodeStatus_READY
	n.open = n.ready && object.GetSpec().GetAvailability() == swarmv1.NodeSpec_ACTIVE
	has := object.GetDescription().GetResources()
	n.cpu, n.memory = has.GetNanoCpus(), has.GetMemoryBytes()
	n.weigh()
}

// reclassify rebuilds the classes and discards the orders, to free classes that no node belongs
// to any more.
func (f *Set) reclassify() {
	f.classes.renew()
	f.orders = nil
	for _, n := range f.nodes {
		n.position.in = false
		f.markChanged(n)
		if n.object != nil {
			n.class = f.classes.of(n.object)
		}
	}
}

// Remove removes a node. Its allocations are kept until they are released.
func (f *Set) Remove(id string) {
	n := f.nodes[id]
	if n == nil || n.object == nil {
		return
	}
	f.nodeCount--
	n.object, n.open, n.ready, n.cpu, n.memory = nil, false, false, 0, 0
	f.markChanged(n)
	f.forget(n)
}

func (f *Set) node(id string) *node {
	n := f.nodes[id]
	if n == nil {
		n = &node{id: id}
		f.nodes[id] = n
	}
	return n
}

func (f *Set) forget(n *node) {
	if n.object == nil && n.claims == 0 {
		delete(f.nodes, n.id)
	}
}

// Allocate records an allocation on a node.
func (f *Set) Allocate(nodeID string, c Allocation) { f.allocate(f.node(nodeID), &c, 1) }

// Release removes an allocation recorded by Allocate.
func (f *Set) Release(nodeID string, c Allocation) {
	if n := f.nodes[nodeID]; n != nil {
		f.allocate(n, &c, -1)
		f.forget(n)
	}
}

func (f *Set) allocate(n *node, c *Allocation, times int32) {
	f.markChanged(n)
	n.allocate(c, times)
	if c.Service != "" && c.Runs {
		s := f.serviceNode(c.Service, n)
		s.tasks += times
		f.removeIfEmpty(c.Service, s)
	}
}

func (f *Set) serviceNode(id string, n *node) *serviceNode {
	s := f.services[id]
	if s == nil {
		s = &service{nodes: map[*node]*serviceNode{}}
		f.services[id] = s
	}
	at := s.nodes[n]
	if at == nil {
		at = &serviceNode{node: n}
		s.nodes[n] = at
	}
	return at
}

// removeIfEmpty removes the state of a service on a node without tasks and failures.
func (f *Set) removeIfEmpty(id string, at *serviceNode) {
	if at.tasks > 0 || len(at.failures) > 0 {
		return
	}
	s := f.services[id]
	delete(s.nodes, at.node)
	if len(s.nodes) == 0 {
		delete(f.services, id)
	}
}

// markChanged marks a node as changed.
func (f *Set) markChanged(n *node) {
	if !n.outdated {
		n.outdated = true
		f.outdated = append(f.outdated, n)
	}
	if !n.changed {
		n.changed = true
		f.changed = append(f.changed, n)
	}
}

// Changed returns the IDs of the nodes that have changed since the last call. If no node was
// found for a group, a retry is useful only if one of them [Set.Fits].
func (f *Set) Changed() []string {
	ids := make([]string, len(f.changed))
	for i, n := range f.changed {
		ids[i] = n.id
		n.changed = false
	}
	clear(f.changed)
	f.changed = f.changed[:0]
	return ids
}

// Len returns the number of nodes.
func (f *Set) Len() int { return f.nodeCount }

const (
	// failureLimit is the number of failures of a service version within Window after which a node
	// is used for it only if there is no other.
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
func (f *Set) Failed(nodeID, service string, version uint64, at time.Time) {
	n := f.nodes[nodeID]
	if n == nil || n.object == nil || service == "" {
		return
	}
	s := f.serviceNode(service, n)
	if len(s.failures) == maxFailures {
		s.failures = slices.Delete(s.failures, 0, 1)
	}
	s.failures = append(s.failures, failure{version, at})
}

// ForgetFailures discards the recorded failures of a removed service.
func (f *Set) ForgetFailures(service string) {
	if s := f.services[service]; s != nil {
		for _, at := range s.nodes {
			at.failures = nil
			f.removeIfEmpty(service, at)
		}
	}
}

// recent returns the number of failures of a version within Window, or 0 if there are fewer than
// failureLimit. It removes older failures.
func (f *failures) recent(version uint64, now time.Time) (often int32) {
	*f = slices.DeleteFunc(*f, func(x failure) bool { return now.Sub(x.at) >= FailureWindow })
	for _, x := range *f {
		if x.version == version {
			often++
		}
	}
	if often < failureLimit {
		return 0
	}
	return often
}
