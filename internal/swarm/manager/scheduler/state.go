package scheduler

import (
	"cmp"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/tasks"
	"github.com/skep/skep/internal/swarm/placement/nodeset"
)

// clusterState is what the scheduler knows of the cluster: the free resources of nodes, and the
// tasks that wait for a node. It is computed from the store's events.
type clusterState struct {
	nodes    *nodeset.Set
	strategy nodeset.Strategy
	groups   map[groupKey]*group
	// Groups by the arrival of their first task. Some may have no waiting task any more.
	groupOrder []*group
	positions  map[string]position
	// The requirements of the tasks of each service version.
	requirements map[specKey]*nodeset.Group
	// Changed nodes, whose tasks may have to be evicted, as they were before; nil if that is
	// unknown.
	changedNodes map[string]*swarmv1.Node
	// Something that does not belong to a node, such as an address, may have been released.
	networkChanged bool
	// Resources used by containers outside the swarm, by node ID.
	nonTaskClaims map[string]*nodeset.Allocation
	// The nodes that have the local volumes of replicas.
	volumeLocations map[slotKey]volumeLocation
	machines        machines
	// When to look for tasks that can move to nodes that are less used; zero for not now.
	rebalanceAt time.Time
}

type specKey struct {
	service string
	version uint64
	// Specs of tasks without a version.
	spec string
}

// groupKey identifies tasks that are interchangeable.
type groupKey struct {
	specKey
	node       string // node to which the tasks are preassigned
	volumeNode string // node with the tasks' local volumes, which is preferred
}

// position is the index of a waiting task in its group.
type position struct {
	group *group
	index int
}

// group is a set of equal tasks that wait for a node.
type group struct {
	key          groupKey
	requirements *nodeset.Group
	// In order of arrival; nil for tasks that no longer wait.
	tasks   []*swarmv1.Task
	waiting int

	// noNodeFits is set until a node changes.
	noNodeFits bool
	// The number of node changes since the reasons of all nodes were computed.
	nodeChanges int
	refusal     nodeset.Refusal
	// needsNetwork is set if the tasks need addresses or ports. networkError is why they did not
	// get them although a node fits, and retryAt is when to try again.
	needsNetwork bool
	networkError string
	retry        backoff.Backoff
	retryAt      time.Time

	// The reason why tasks wait, which is stored on the tasks before index reported.
	reason   string
	reported int
}

func newClusterState(view *store.View, strategy nodeset.Strategy, now time.Time) *clusterState {
	cs := &clusterState{
		nodes: nodeset.New(), strategy: strategy,
		groups: map[groupKey]*group{}, positions: map[string]position{}, requirements: map[specKey]*nodeset.Group{}, changedNodes: map[string]*swarmv1.Node{},
		volumeLocations: map[slotKey]volumeLocation{}, machines: newMachines(),
		rebalanceAt: now.Add(settleTime),
	}
	for n := range view.Nodes.All() {
		cs.nodes.Update(n)
		cs.machines.update(n)
	}
	var waiting []*swarmv1.Task
	for t := range view.Tasks.Unordered() {
		if needsNode(t) {
			waiting = append(waiting, t)
			continue
		}
		cs.onTaskChange(nil, t, now)
		if tasks.Occupies(t) {
			cs.changedNodes[t.GetNodeId()] = nil
		}
	}
	// In order of creation: that is fair, and the store is faster when it changes neighboring
	// objects.
	slices.SortFunc(waiting, func(a, b *swarmv1.Task) int {
		x, y := a.GetMeta().GetCreatedAt(), b.GetMeta().GetCreatedAt()
		return cmp.Or(cmp.Compare(x.GetSeconds(), y.GetSeconds()), cmp.Compare(x.GetNanos(), y.GetNanos()), cmp.Compare(a.GetSlot(), b.GetSlot()))
	})
	for _, t := range waiting {
		cs.enqueue(t)
	}
	return cs
}

// onCommit applies the events of a commit.
func (cs *clusterState) onCommit(c *store.Commit, now time.Time) {
	for _, e := range c.Events {
		switch o := e.Object.(type) {
		case *swarmv1.Task:
			old, _ := e.Old.(*swarmv1.Task)
			if e.Action == store.Remove {
				old, o = o, nil
			}
			cs.onTaskChange(old, o, now)
		case *swarmv1.Node:
			old, _ := e.Old.(*swarmv1.Node)
			if e.Action == store.Remove {
				cs.nodes.Remove(o.GetId())
				cs.machines.remove(o)
				continue
			}
			cs.nodes.Update(o)
			cs.machines.update(o)
			if isOpen(o) && !isOpen(old) {
				cs.rebalanceAt = now.Add(settleTime)
			}
			if _, known := cs.changedNodes[o.GetId()]; !known && old != nil && !nodeset.Same(old, o) {
				cs.changedNodes[o.GetId()] = old
			}
		case *swarmv1.Service:
			if e.Action == store.Remove {
				cs.nodes.ForgetFailures(o.GetId())
			}
			old, _ := e.Old.(*swarmv1.Service)
			was, _ := tasks.MovesAtOnce(old.GetSpec())
			if is, _ := tasks.MovesAtOnce(o.GetSpec()); is > was && cs.rebalanceAt.IsZero() {
				cs.rebalanceAt = now
			}
			cs.networkChanged = true
		case *swarmv1.Network:
			cs.networkChanged = true
			if old, _ := e.Old.(*swarmv1.Network); old != nil && tasks.NetworkDriver(old) != tasks.NetworkDriver(o) {
				cs.resetRequirements()
			}
		}
	}
}

// resetRequirements has the requirements of all tasks computed again.
func (cs *clusterState) resetRequirements() {
	clear(cs.requirements)
	for _, g := range cs.groupOrder {
		g.requirements, g.noNodeFits = nil, false
	}
}

// onTaskChange applies the change of a task; either version may be nil.
func (cs *clusterState) onTaskChange(old, t *swarmv1.Task, now time.Time) {
	cs.trackVolume(old, t)
	if !sameClaim(old, t) {
		if tasks.Occupies(old) {
			cs.nodes.Release(old.GetNodeId(), nodeset.AllocationOf(old))
			cs.networkChanged = true
		}
		if tasks.Occupies(t) {
			cs.nodes.Allocate(t.GetNodeId(), nodeset.AllocationOf(t))
		}
	}
	if failedOnNode(t) && !failedOnNode(old) {
		at := t.GetStatus().GetTimestamp().AsTime()
		if at.After(now) {
			at = now // the node's clock may be ahead
		}
		if now.Sub(at) < nodeset.FailureWindow {
			cs.nodes.Failed(t.GetNodeId(), t.GetServiceId(), t.GetSpecVersion().GetIndex(), at)
		}
	}
	if needsNode(t) {
		cs.enqueue(t)
	} else if needsNode(old) {
		cs.dequeue(old.GetId())
	}
}

// needsNode reports whether a task waits for a node.
func needsNode(t *swarmv1.Task) bool {
	return t != nil && t.GetStatus().GetState() < swarmv1.TaskState_ASSIGNED && tasks.Wanted(t)
}

// failedOnNode reports whether a task failed in a way that counts against its node. Tasks that the
// scheduler itself rejected do not count.
func failedOnNode(t *swarmv1.Task) bool {
	state := t.GetStatus().GetState()
	return state == swarmv1.TaskState_FAILED || state == swarmv1.TaskState_REJECTED && !extension.Evicted(t.GetStatus())
}

// sameClaim reports whether two versions of a task use the same resources of the same node.
func sameClaim(a, b *swarmv1.Task) bool {
	if tasks.Occupies(a) != tasks.Occupies(b) {
		return false
	}
	return !tasks.Occupies(a) || a.GetNodeId() == b.GetNodeId() && tasks.Wanted(a) == tasks.Wanted(b) &&
		a.GetSpec() == b.GetSpec() && a.GetEndpoint() == b.GetEndpoint() &&
		len(a.GetAssignedGenericResources()) == 0 && len(b.GetAssignedGenericResources()) == 0
}

func (cs *clusterState) enqueue(t *swarmv1.Task) {
	if at, known := cs.positions[t.GetId()]; known {
		at.group.tasks[at.index] = t
		return
	}
	key := groupKey{specKey: specKeyOf(t), node: t.GetNodeId()}
	if key.node == "" && hasLocalVolume(t) {
		key.volumeNode = cs.machines.successor(cs.volumeLocations[slotOf(t)].node)
	}
	g := cs.groups[key]
	if g == nil {
		g = &group{key: key, retry: backoff.Backoff{Min: firstRetry, Max: lastRetry}}
		cs.groups[key] = g
		cs.groupOrder = append(cs.groupOrder, g)
	}
	cs.positions[t.GetId()] = position{g, len(g.tasks)}
	g.tasks = append(g.tasks, t)
	g.waiting++
}

func (cs *clusterState) dequeue(id string) {
	at, known := cs.positions[id]
	if !known {
		return
	}
	if delete(cs.positions, id); len(cs.positions) == 0 {
		cs.positions = map[string]position{} // maps do not shrink
	}
	g := at.group
	g.tasks[at.index] = nil
	g.waiting--
	if g.waiting == 0 {
		// plan removes the group from groupOrder.
		delete(cs.groups, g.key)
	} else if len(g.tasks) > 2*g.waiting+100 {
		cs.compact(g)
	}
}

// compact removes the nil entries from the tasks of a group.
func (cs *clusterState) compact(g *group) {
	kept, reported := make([]*swarmv1.Task, 0, g.waiting), 0
	for i, t := range g.tasks {
		if t == nil {
			continue
		}
		cs.positions[t.GetId()] = position{g, len(kept)}
		kept = append(kept, t)
		if i < g.reported {
			reported++
		}
	}
	g.tasks, g.reported = kept, reported
}

func specKeyOf(t *swarmv1.Task) specKey {
	key := specKey{service: t.GetServiceId(), version: t.GetSpecVersion().GetIndex()}
	if t.GetSpecVersion() == nil {
		spec, _ := t.GetSpec().MarshalVT()
		endpoint, _ := t.GetEndpoint().GetSpec().MarshalVT()
		key.spec = string(spec) + "\x00" + string(endpoint)
	}
	return key
}
