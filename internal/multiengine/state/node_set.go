package state

import (
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/multiengine/placement"
)

// nodeSet is the scheduler's view of all engines, including reservations. It is kept between
// creates, and only engines that have changed are updated. In a cluster of a thousand engines,
// the unchanged ones therefore only cost a comparison each.
//
// It is guarded by Cluster.scheduling, except for outdated, which has its own lock so that
// reporting a change does not wait for a placement.
type nodeSet struct {
	nodes         []*placement.Node // the engines that can be chosen, in no particular order
	members       []*Member         // same indexes as nodes
	indexes       map[*Member]int   // index in nodes and members
	subset        []*placement.Node // reused by best for a choice among some of the nodes
	subsetIndexes []int             // indexes in nodes of the elements of subset

	changed wake.Signal // signaled by mark

	mu sync.Mutex
	// outdated are the engines that have changed; guarded by mu. It holds at most one entry per
	// engine.
	outdated map[*Member]struct{}
}

func newNodeSet() nodeSet {
	return nodeSet{indexes: map[*Member]int{}, changed: wake.New(), outdated: map[*Member]struct{}{}}
}

// mark records that an engine or its reservations have changed.
func (r *nodeSet) mark(m *Member) {
	defer r.changed.Notify()
	if m.removed.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outdated[m] = struct{}{}
}

func (r *nodeSet) takeOutdated() map[*Member]struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.outdated) == 0 {
		return nil
	}
	taken := r.outdated
	r.outdated = map[*Member]struct{}{}
	return taken
}

// prepare rebuilds the cached views of changed engines, so that this is not done while
// Cluster.scheduling is held.
func (r *nodeSet) prepare() {
	r.mu.Lock()
	outdated := make([]*Member, 0, len(r.outdated))
	for m := range r.outdated {
		outdated = append(outdated, m)
	}
	r.mu.Unlock()
	for _, m := range outdated {
		m.PlacementNode()
	}
}

// remove removes an engine that has left the cluster.
func (r *nodeSet) remove(m *Member) {
	r.mu.Lock()
	delete(r.outdated, m)
	r.mu.Unlock()
	r.put(m, nil)
}

// put sets the member's node, or removes the member if node is nil.
func (r *nodeSet) put(m *Member, node *placement.Node) {
	i, here := r.indexes[m]
	switch {
	case node == nil && !here:
	case node == nil:
		last := len(r.nodes) - 1
		r.nodes[i], r.members[i] = r.nodes[last], r.members[last]
		r.indexes[r.members[i]] = i
		r.nodes[last], r.members[last] = nil, nil
		r.nodes, r.members = r.nodes[:last], r.members[:last]
		delete(r.indexes, m)
	case here:
		r.nodes[i] = node
	default:
		r.indexes[m] = len(r.nodes)
		r.nodes, r.members = append(r.nodes, node), append(r.members, m)
	}
}

// best returns the engine that the policy ranks first, among the given ones or, if only is nil,
// among all. The caller must hold c.scheduling.
func (c *Cluster) best(p *placement.Policy, only map[*engine.Engine]bool, req *placement.Request) (*Member, error) {
	c.updateNodes()
	if p.Strategy() == "random" && req.Rand == nil {
		req.Rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	r := &c.roster
	if only == nil {
		i, err := p.Best(r.nodes, req)
		if err != nil {
			return nil, err
		}
		return r.members[i], nil
	}
	r.subset, r.subsetIndexes = r.subset[:0], r.subsetIndexes[:0]
	for i, m := range r.members {
		if only[m.Engine] {
			r.subset, r.subsetIndexes = append(r.subset, r.nodes[i]), append(r.subsetIndexes, i)
		}
	}
	defer clear(r.subset)
	i, err := p.Best(r.subset, req)
	if err != nil {
		return nil, err
	}
	return r.members[r.subsetIndexes[i]], nil
}

// updateNodes updates the engines that have changed. The caller must hold c.scheduling.
func (c *Cluster) updateNodes() {
	for res := range c.reserved {
		if res.expired() {
			c.drop(res)
		}
	}
	for m := range c.roster.takeOutdated() {
		c.roster.put(m, c.nodeWithReservations(m))
	}
	if c.InSwarm() {
		for i, node := range c.roster.nodes {
			node.Tasks = len(c.Config.Swarm.NodeTasks(c.roster.members[i].nodeID()))
		}
	}
}

// nodeWithReservations returns the scheduler's view of an engine including reservations, or nil
// if the engine cannot be chosen. The caller must hold c.scheduling.
func (c *Cluster) nodeWithReservations(m *Member) *placement.Node {
	if s := m.State(); m.removed.Load() || s == engine.Pending || s == engine.Disconnected {
		return nil
	}
	base := m.PlacementNode()
	if base == nil {
		return nil
	}
	node := *base
	node.Health = m.Health()
	// Limit the capacity, so that append copies the slice, which is shared with the view without
	// reservations.
	node.Workloads = node.Workloads[:len(node.Workloads):len(node.Workloads)]
	for res := range m.reservations {
		switch {
		case !hasReserved(base, res):
			node.Workloads = append(node.Workloads, res.workload)
			node.UsedCPU += res.cpu
			node.UsedMemory += res.memory
		case !res.until.IsZero():
			c.drop(res)
		}
	}
	return &node
}

// hasReserved reports whether the node has the container of the reservation. From then on the
// container counts instead of the reservation.
func hasReserved(n *placement.Node, res *Reservation) bool {
	return res.swarmID != "" && slices.ContainsFunc(n.Workloads, func(w *placement.Workload) bool { return w.SwarmID == res.swarmID })
}
