package nodeset

import (
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Set records the resources and allocations of all nodes. It is not safe for concurrent use.
type Set struct {
	nodes     map[string]*node
	services  map[string]*service
	classes   classes
	orders    []*order
	outdated  []*node // nodes that updateOrders must re-sort
	changed   []*node // nodes that the next call of Changed returns
	passes    uint64  // number of the current pass
	nodeCount int     // number of nodes in the swarm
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

// reclassify rebuilds the classes and discards the orders, which frees unused classes.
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

// forget deletes n if it has left the swarm and has no allocations.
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

func (f *Set) allocate(n *node, c *Allocation, sign int32) {
	f.markChanged(n)
	n.allocate(c, sign)
	if c.Service != "" && c.Runs {
		at := f.serviceNode(c.Service, n)
		at.tasks += sign
		f.removeIfEmpty(c.Service, at)
	}
}

func (f *Set) serviceNode(id string, n *node) *serviceNode {
	svc := f.services[id]
	if svc == nil {
		svc = &service{nodes: map[*node]*serviceNode{}}
		f.services[id] = svc
	}
	at := svc.nodes[n]
	if at == nil {
		at = &serviceNode{node: n}
		svc.nodes[n] = at
	}
	return at
}

// removeIfEmpty deletes the state of service id on a node if it records no tasks and no failures.
func (f *Set) removeIfEmpty(id string, at *serviceNode) {
	if at.tasks > 0 || len(at.failures) > 0 {
		return
	}
	svc := f.services[id]
	delete(svc.nodes, at.node)
	if len(svc.nodes) == 0 {
		delete(f.services, id)
	}
}

// markChanged queues n for updateOrders and for Changed.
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
// found for a group, a retry needs to check only these nodes.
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
func (f *Set) Failed(nodeID, service string, version uint64, at time.Time) {
	n := f.nodes[nodeID]
	if n == nil || n.object == nil || service == "" {
		return
	}
	state := f.serviceNode(service, n)
	if len(state.failures) == maxFailures {
		state.failures = slices.Delete(state.failures, 0, 1)
	}
	state.failures = append(state.failures, failure{version, at})
}

// ForgetFailures discards the recorded failures of a removed service.
func (f *Set) ForgetFailures(service string) {
	if svc := f.services[service]; svc != nil {
		for _, at := range svc.nodes {
			at.failures = nil
			f.removeIfEmpty(service, at)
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
