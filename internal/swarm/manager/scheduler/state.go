package scheduler

import (
	"cmp"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// clusterState is the scheduler's in-memory view of the cluster: the free resources of nodes, and the
// queue of tasks that wait for a node. Events from the store keep it current.
type clusterState struct {
	nodes    *nodeset.Set
	strategy nodeset.Strategy
	groups   map[groupKey]*group
	// groupOrder lists the groups, oldest first. Empty groups stay in it until the next round.
	groupOrder []*group
	positions  map[string]position // by task ID
	// requirements caches the placement requirements of each service version.
	requirements map[specKey]*nodeset.Group
	// changedNodes contains the nodes that planEvictions must check, by ID. The value is the node before the
	// change, or nil if this leader has not seen that version.
	changedNodes map[string]*swarmv1.Node
	// successions has the tasks that are about to replace another one, by the ID of that one.
	// changedSuccessions has the keys that updateSuccessions must look at.
	successions        map[string]*succession
	changedSuccessions map[string]bool
	// networkChanged is set if an address or a published port may have been freed since the last round.
	networkChanged bool
	// driverChanged is set if a network has got another driver since the last round.
	driverChanged bool
	// hostNetwork is the ID of the network "host".
	hostNetwork string
	// nonTaskClaims is the latest result of [Others.Held].
	nonTaskClaims map[string]*nodeset.Allocation
	// volumesChanged is set if the site of a task with local volumes may have changed since the last round.
	volumesChanged bool
	volumeSettings localvolume.Settings
	// pausedEngines has the IDs of the paused nodes without skep. Their tasks may be moving to skep's nodes.
	pausedEngines map[string]bool
	confirmed     startorder.Confirmed
	// deferredStops has the tasks for which extension.StopDeferred holds, by ID.
	deferredStops map[string]*swarmv1.Task
	// rebalanceAt is the time of the next rebalancing. Zero means that none is planned.
	rebalanceAt time.Time
	// failedMoves has the last task that was moved to a node and has ended there, by service and node. The task
	// history may lose it within seconds.
	failedMoves map[string]map[string]*swarmv1.Task
	// cursor is nil in previews and forecasts.
	cursor *panics.Cursor
}

// specKey identifies one version of a service's task spec.
type specKey struct {
	service string
	version uint64
	spec    string // the encoded spec; set only for tasks without a spec version
	// constraints counts the constraints, because the leader drops a pin without a new version; see dataspec.Unpinned.
	constraints int
}

// groupKey identifies tasks that are interchangeable for scheduling.
type groupKey struct {
	specKey
	node string // preassigned node, as in global services
	task string // the ID of the group's only task, if that needs a tasksite.Site or keeps its machine
	// successor is the ID of the group's only task, if that competes with its predecessor.
	successor string
}

// position locates a waiting task: it is group.tasks[index].
type position struct {
	group *group
	index int
}

// group is a queue of interchangeable tasks that wait for a node.
type group struct {
	key     groupKey
	tasks   []*swarmv1.Task // in order of arrival; dequeued tasks leave a nil entry
	waiting int             // number of non-nil entries in tasks
	answers

	networkError error // the error of the last Network.Attach; nil if it succeeded
	retry        backoff.Backoff
	retryAt      time.Time // when to retry after networkError

	reason   extension.Wait // why the tasks wait, as shown to users
	reported int            // tasks[:reported] already have reason in their status
}

// answers caches what earlier rounds have computed for a group. With the zero value, a round computes everything.
type answers struct {
	requirements *nodeset.Group
	needsNetwork bool // the tasks need addresses or published ports

	// noNodeFits is set if the last attempt ran out of nodes. The next one then checks only changed nodes.
	noNodeFits  bool
	refusal     nodeset.Refusal // why the nodes did not fit
	nodeChanges int             // number of node changes since refusal was computed

	keptOut     *nodeset.Refusal // set if the tasks would fit only in the room that is kept for failovers
	site        *tasksite.Site   // only if the group has volumes
	moveRetryAt time.Time        // when to try again to move the task's volumes; zero for never
}

// resetAnswers discards all cached answers. It is called when their inputs have changed, and when a round skips g,
// which then misses the changed nodes. It must not be called between placing tasks of g and writing them.
func (g *group) resetAnswers() { g.answers = answers{} }

func (g *group) hasVolumes() bool { return g.key.task != "" }

func newClusterState(view *store.View, strategy nodeset.Strategy, now time.Time, cursor *panics.Cursor) *clusterState {
	cs := &clusterState{
		nodes: nodeset.New(), strategy: strategy, cursor: cursor,
		groups: map[groupKey]*group{}, positions: map[string]position{},
		requirements: map[specKey]*nodeset.Group{}, changedNodes: map[string]*swarmv1.Node{},
		successions: map[string]*succession{}, changedSuccessions: map[string]bool{},
		rebalanceAt: now.Add(settleTime), pausedEngines: map[string]bool{},
		failedMoves: map[string]map[string]*swarmv1.Task{}, deferredStops: map[string]*swarmv1.Task{},
	}
	for n := range view.Nodes.All() {
		cs.updateNode(n)
	}
	for n := range view.Networks.All() {
		cs.trackHostNetwork(n)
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
	// Enqueue the oldest tasks first. That is fair, and it speeds up writes, because tasks that were
	// created together are close to each other in the store's indexes.
	slices.SortFunc(waiting, func(a, b *swarmv1.Task) int {
		x, y := a.GetMeta().GetCreatedAt(), b.GetMeta().GetCreatedAt()
		return cmp.Or(cmp.Compare(x.GetSeconds(), y.GetSeconds()), cmp.Compare(x.GetNanos(), y.GetNanos()),
			cmp.Compare(a.GetSlot(), b.GetSlot()))
	})
	for _, t := range waiting {
		cs.onTaskChange(nil, t, now)
	}
	return cs
}

// visit calls do as the work on the service of t. After a panic there, the tasks of that service stay out of the queue for a while.
func (cs *clusterState) visit(t *swarmv1.Task, do func()) {
	cs.cursor.Visit(t.GetServiceAnnotations().GetName(), do)
}

// onCommit updates cs with the events of a store commit.
func (cs *clusterState) onCommit(c *store.Commit, now time.Time) {
	for _, e := range c.Events {
		cs.volumesChanged = cs.volumesChanged || records.MayAffect(e) || len(cs.pausedEngines) > 0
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
				delete(cs.pausedEngines, o.GetId())
				continue
			}
			cs.updateNode(o)
			if isOpen(o) && (!isOpen(old) || hasFullDisk(old) && !hasFullDisk(o)) {
				cs.rebalanceAt = now.Add(settleTime)
			}
			_, marked := cs.changedNodes[o.GetId()]
			if !marked && old != nil && !nodeset.Same(old, o) {
				cs.changedNodes[o.GetId()] = old
			}
		case *swarmv1.Service:
			if e.Action == store.Remove {
				cs.nodes.ForgetFailures(o.GetId())
				delete(cs.failedMoves, o.GetId())
			}
			old, _ := e.Old.(*swarmv1.Service)
			if cs.rebalanceAt.IsZero() && mayNeedMoves(old, o) {
				cs.rebalanceAt = now
			}
			cs.networkChanged = true
		case *swarmv1.Network:
			cs.trackHostNetwork(o)
			cs.networkChanged = true
			if old, _ := e.Old.(*swarmv1.Network); old != nil && tasks.NetworkDriver(old) != tasks.NetworkDriver(o) {
				cs.driverChanged = true
			}
		}
	}
}

func (cs *clusterState) updateNode(n *swarmv1.Node) {
	cs.nodes.Update(n)
	delete(cs.pausedEngines, n.GetId())
	if n.GetSpec().GetAvailability() == swarmv1.NodeSpec_PAUSE && extension.Stock(n) {
		cs.pausedEngines[n.GetId()] = true
	}
}

// onTaskChange updates cs for a task that changed from old to t. old is nil for a new task, and t is
// nil for a deleted one.
func (cs *clusterState) onTaskChange(old, t *swarmv1.Task, now time.Time) {
	cs.trackSuccession(old, t)
	cs.trackDeferredStop(old, t)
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
	if tasks.EndedItself(t) && !tasks.EndedItself(old) {
		cs.recordFailedMove(t, now)
	}
	if needsNode(t) {
		cs.visit(t, func() { cs.enqueue(t) })
	} else if needsNode(old) {
		cs.dequeue(old.GetId())
	}
}

// needsNode reports whether a task waits for a node.
func needsNode(t *swarmv1.Task) bool {
	return t != nil && t.GetStatus().GetState() < swarmv1.TaskState_ASSIGNED && tasks.Wanted(t)
}

// failedOnNode reports whether t failed or was rejected by its node. Repeated failures lower a node's
// rank for the service. Evictions by the scheduler do not count.
func failedOnNode(t *swarmv1.Task) bool {
	state := t.GetStatus().GetState()
	return state == swarmv1.TaskState_FAILED || (state == swarmv1.TaskState_REJECTED && !extension.Evicted(t.GetStatus()))
}

// sameClaim reports whether two versions of a task use the same resources on the same node. It compares
// pointers for speed, so it may return false for equal claims. That only costs a release and an allocation.
func sameClaim(a, b *swarmv1.Task) bool {
	if !tasks.Occupies(a) || !tasks.Occupies(b) {
		return tasks.Occupies(a) == tasks.Occupies(b)
	}
	sameSpec := a.GetSpec() == b.GetSpec() && a.GetEndpoint() == b.GetEndpoint()
	noGeneric := len(a.GetAssignedGenericResources()) == 0 && len(b.GetAssignedGenericResources()) == 0
	sameUse := a.GetNodeId() == b.GetNodeId() && tasks.Wanted(a) == tasks.Wanted(b)
	return sameUse && sameSpec && noGeneric
}

// enqueue adds t to its group, or replaces the queued version of t.
func (cs *clusterState) enqueue(t *swarmv1.Task) {
	if at, known := cs.positions[t.GetId()]; known {
		at.group.tasks[at.index] = t
		return
	}
	key := cs.keyOf(t)
	g := cs.groups[key]
	if g == nil {
		g = &group{key: key, retry: backoff.Backoff{Min: minRetryDelay, Max: maxRetryDelay}}
		cs.groups[key] = g
		cs.groupOrder = append(cs.groupOrder, g)
	}
	cs.positions[t.GetId()] = position{g, len(g.tasks)}
	g.tasks = append(g.tasks, t)
	g.waiting++
}

func (cs *clusterState) keyOf(t *swarmv1.Task) groupKey {
	key := groupKey{specKey: specKeyOf(t), node: t.GetNodeId()}
	if records.HasSite(t) || cs.keepsMachine(t) || (len(cs.pausedEngines) > 0 && usesMachine(t)) {
		key.task = t.GetId()
	}
	if predecessorOf(t) != "" && competes(t) {
		key.successor = t.GetId()
	}
	return key
}

func (cs *clusterState) dequeue(id string) {
	at, known := cs.positions[id]
	if !known {
		return
	}
	delete(cs.positions, id)
	if len(cs.positions) == 0 {
		cs.positions = map[string]position{} // release the memory, because Go maps never shrink
	}
	g := at.group
	g.tasks[at.index] = nil
	g.waiting--
	if g.waiting == 0 {
		// The next call of plan removes the group from groupOrder.
		delete(cs.groups, g.key)
	} else if len(g.tasks) > 2*g.waiting+100 {
		cs.compact(g)
	}
}

// compact removes the nil entries from g.tasks and updates the indexes that refer to it.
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

// first returns the first waiting task of a group that has some.
func (g *group) first() *swarmv1.Task {
	return g.tasks[slices.IndexFunc(g.tasks, func(t *swarmv1.Task) bool { return t != nil })]
}

func specKeyOf(t *swarmv1.Task) specKey {
	key := specKey{service: t.GetServiceId(), version: t.GetSpecVersion().GetIndex()}
	key.constraints = len(t.GetSpec().GetPlacement().GetConstraints())
	if t.GetSpecVersion() == nil {
		spec, _ := t.GetSpec().MarshalVT()
		endpoint, _ := t.GetEndpoint().GetSpec().MarshalVT()
		key.spec = string(spec) + "\x00" + string(endpoint)
	}
	return key
}
