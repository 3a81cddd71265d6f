package scheduler

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	messageAssigned  = "scheduler assigned task to node"
	messageConfirmed = "scheduler confirmed task can run on preassigned node"
	messagePending   = "pending task scheduling"
)

// round collects the decisions of one scheduling round.
type round struct {
	updates     []statusUpdate
	moves       []move
	volumeMoves []volumeMove
	volumeUsers map[string][]*volumes.User // computed on first use
	// successorUpdates is the number of updates that scheduleSuccessor has added.
	successorUpdates int
	// requeueAt is when the next round runs even if nothing changes. Zero means no timer.
	requeueAt time.Time
	// All updates of the round share these values, which saves allocations.
	now       *timestamppb.Timestamp
	assigned  *swarmv1.TaskStatus
	confirmed *swarmv1.TaskStatus
}

// statusUpdate is a planned change of a task's status. If the state is ASSIGNED, placement names the
// node, and the task's resources are already reserved there.
type statusUpdate struct {
	task      *swarmv1.Task
	status    *swarmv1.TaskStatus
	group     *group // nil for evicted tasks
	placement nodeset.Placement
	// tooLarge is set if this update alone exceeds the size limit of a transaction.
	tooLarge bool
}

func (r *round) status(state swarmv1.TaskState, message, err string) *swarmv1.TaskStatus {
	return &swarmv1.TaskStatus{State: state, Timestamp: r.now, Message: message, Err: err}
}

// plan decides one round: it evicts tasks and chooses nodes for all waiting tasks. If that yields no
// updates, it looks for tasks to rebalance. It does not write to the store.
func (cs *clusterState) plan(view *store.View, now time.Time) *round {
	r := &round{now: timestamppb.New(now)}
	r.assigned = r.status(swarmv1.TaskState_ASSIGNED, messageAssigned, "")
	r.confirmed = r.status(swarmv1.TaskState_ASSIGNED, messageConfirmed, "")
	cs.evict(r, view)
	evictions := len(r.updates)
	cs.updateSuccessions(view)

	cs.groupOrder = slices.DeleteFunc(cs.groupOrder, func(g *group) bool { return g.waiting == 0 })
	changed := changedSet{ids: cs.nodes.Changed()}
	// Schedule tasks that need a specific node first, before other tasks fill that node.
	for _, pinned := range []bool{true, false} {
		for _, g := range cs.groupOrder {
			switch {
			case (g.key.node != "" || g.key.task != "") != pinned:
			case g.key.successor != "":
				cs.scheduleSuccessor(r, view, g, &changed, now)
			default:
				cs.scheduleGroup(r, view, g, &changed, now)
			}
		}
	}
	firstReplicasFirst(r.updates[evictions:])
	cs.networkChanged, cs.volumesChanged = false, false
	for _, m := range r.volumeMoves {
		cs.nodes.Undo(m.group.requirements, m.placement)
	}
	if len(r.updates) == 0 {
		cs.rebalance(r, view, now)
	}
	// Bound the cache, which keeps entries of old service versions.
	if len(cs.requirements) > 2*len(cs.groupOrder)+1000 {
		clear(cs.requirements)
	}
	return r
}

// firstReplicasFirst moves the first replica of each service to the front: with it the service is up, or shows why
// not. Writing a large round takes a while.
func firstReplicasFirst(updates []statusUpdate) {
	front := 0
	for i := range updates {
		if updates[i].task.GetSlot() == 1 {
			updates[front], updates[i] = updates[i], updates[front]
			front++
		}
	}
}

// changedSet contains the IDs of the nodes that have changed since the last round.
type changedSet struct {
	ids []string
	set map[string]bool // built from ids on first use
}

func (c *changedSet) has(id string) bool {
	if c.set == nil {
		c.set = make(map[string]bool, len(c.ids))
		for _, id := range c.ids {
			c.set[id] = true
		}
	}
	return c.set[id]
}

// scheduleGroup places as many tasks of g as fit, and records why the others must wait. If no node
// fit in an earlier round, it checks only the nodes that have changed since.
func (cs *clusterState) scheduleGroup(r *round, view *store.View, g *group, changed *changedSet, now time.Time) {
	service := view.Services.Get(g.key.service)
	reason, recheck := startorder.TaskReason(view, service, g.first(), now, cs.confirmed)
	r.recheckAt(recheck)
	if reason != "" {
		g.noNodeFits, g.site = false, nil // this round skips the changes, so check everything next time
		cs.reportReason(r, g, 0, reason, func(known string) bool { return known == reason })
		return
	}
	if g.requirements == nil {
		cs.setRequirements(view, g)
	}
	if cs.networkChanged {
		g.retryAt = time.Time{}
		g.retry.Reset()
	}
	if now.Before(g.retryAt) {
		g.site = nil
		r.recheckAt(g.retryAt)
		cs.reportReason(r, g, 0, g.networkError, func(text string) bool { return text == g.networkError })
		return
	}
	if g.key.task != "" {
		cs.scheduleWithVolumes(r, view, g, changed, now)
		return
	}
	count := g.waiting
	if g.networkError != "" {
		count = 1 // address allocation failed last time, so probe with a single task
	}
	var among []string
	if g.noNodeFits {
		among = cs.nodesWithRoom(g, changed)
	}
	rest := 0
	if !g.noNodeFits || len(among) > 0 {
		var placed int
		placed, rest = cs.reserve(r, g, count, now, among)
		if placed == count {
			g.noNodeFits = false
			return
		}
	}
	if !g.noNodeFits || cs.reasonMayDiffer(g, changed) {
		cs.explain(g)
	}
	g.noNodeFits, g.networkError = true, ""
	cs.reportReason(r, g, rest, g.refusal.Error(), g.refusal.MatchesMessage)
}

// recheckAt makes the next round run no later than at, unless that is zero.
func (r *round) recheckAt(at time.Time) {
	if !at.IsZero() && (r.requeueAt.IsZero() || at.Before(r.requeueAt)) {
		r.requeueAt = at
	}
}

// nodesWithRoom returns the changed nodes that now have room for a task of g.
func (cs *clusterState) nodesWithRoom(g *group, changed *changedSet) (ids []string) {
	if g.key.node != "" {
		if changed.has(g.key.node) && cs.nodes.Fits(g.requirements, g.key.node) {
			ids = append(ids, g.key.node)
		}
		return ids
	}
	for _, id := range changed.ids {
		if cs.nodes.Fits(g.requirements, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// reasonMayDiffer reports whether g.refusal should be recomputed. With a preassigned node, that is when the
// node has changed. Otherwise recomputing checks every node, so it waits for more than N/9 changes among N
// nodes: the most frequent of the nine reasons applies to at least N/9 nodes, so fewer changes cannot make it
// untrue.
func (cs *clusterState) reasonMayDiffer(g *group, changed *changedSet) bool {
	if g.key.node != "" {
		return changed.has(g.key.node)
	}
	g.nodeChanges += len(changed.ids)
	return g.nodeChanges > cs.nodes.Len()/9
}

// explain recomputes g.refusal, the reasons why nodes cannot run the tasks of g.
func (cs *clusterState) explain(g *group) {
	g.nodeChanges = 0
	if g.key.node != "" {
		g.refusal = cs.nodes.ExplainOn(g.requirements, g.key.node)
	} else {
		g.refusal = cs.nodes.Explain(g.requirements)
	}
}

// reserve places up to count waiting tasks of g and adds their assignments to r. Unless g has a preassigned
// node, it tries the nodes in among, or all nodes if among is empty. It returns the number of placed tasks,
// and the index in g.tasks at which the unplaced ones begin.
func (cs *clusterState) reserve(r *round, g *group, count int, now time.Time, among []string) (placed, rest int) {
	var places []nodeset.Placement
	status := r.assigned
	if g.key.node == "" {
		places = cs.nodes.Place(g.requirements, count, now, among...)
	} else {
		status = r.confirmed
		for len(places) < count {
			at, ok := cs.nodes.PlaceOn(g.requirements, g.key.node)
			if !ok {
				break
			}
			places = append(places, at)
		}
	}
	r.updates = slices.Grow(r.updates, len(places))
	for _, at := range places {
		for g.tasks[rest] == nil {
			rest++
		}
		r.updates = append(r.updates, statusUpdate{task: g.tasks[rest], status: status, group: g, placement: at})
		rest++
	}
	return len(places), rest
}

// reportReason adds a PENDING status with the given reason to r for each task in g.tasks[rest:]. To avoid
// needless writes, it skips tasks that already have an equivalent error according to sameReason.
func (cs *clusterState) reportReason(r *round, g *group, rest int, reason string, sameReason func(string) bool) {
	if !sameReason(g.reason) {
		g.reason, g.reported = reason, 0
	}
	var status *swarmv1.TaskStatus
	for _, t := range g.tasks[max(g.reported, rest):] {
		pending := t.GetStatus().GetState() == swarmv1.TaskState_PENDING
		if t == nil || (pending && sameReason(t.GetStatus().GetErr())) {
			continue
		}
		if status == nil {
			status = r.status(swarmv1.TaskState_PENDING, messagePending, g.reason)
		}
		r.updates = append(r.updates, statusUpdate{task: t, status: status, group: g})
	}
	g.reported = len(g.tasks)
}

// setRequirements computes g.requirements from the first waiting task of g, or takes them from the cache.
func (cs *clusterState) setRequirements(view *store.View, g *group) {
	t := g.first()
	drivers := tasks.NetworkDrivers(t, view.Services.Get(t.GetServiceId()), view.Networks.Find)
	g.needsNetwork = len(drivers) > 0 || len(t.GetEndpoint().GetSpec().GetPorts()) > 0
	g.requirements = cs.requirements[g.key.specKey]
	if g.requirements != nil {
		return
	}
	g.requirements = nodeset.NewGroup(t, drivers, cs.strategy)
	cs.requirements[g.key.specKey] = g.requirements
}
