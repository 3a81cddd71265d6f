package scheduler

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/tasks"
	"github.com/skep/skep/internal/swarm/placement/nodeset"
)

const (
	messageAssigned  = "scheduler assigned task to node"
	messageConfirmed = "scheduler confirmed task can run on preassigned node"
	messagePending   = "pending task scheduling"
)

// round has the changes of one scheduling round.
type round struct {
	updates []statusUpdate
	moves   []move
	// When to run the next round even if nothing changes; zero for never.
	requeueAt time.Time
	// Shared by many tasks.
	now       *timestamppb.Timestamp
	assigned  *swarmv1.TaskStatus
	confirmed *swarmv1.TaskStatus
}

// statusUpdate is a new status for a task. With ASSIGNED, the task also gets a node, whose
// resources are already reserved.
type statusUpdate struct {
	task      *swarmv1.Task
	status    *swarmv1.TaskStatus
	group     *group // nil for evicted tasks
	placement nodeset.Placement
	// The update does not fit into a transaction.
	tooLarge bool
}

func (r *round) status(state swarmv1.TaskState, message, err string) *swarmv1.TaskStatus {
	return &swarmv1.TaskStatus{State: state, Timestamp: r.now, Message: message, Err: err}
}

// plan chooses nodes for all waiting tasks.
func (cs *clusterState) plan(view *store.View, now time.Time) *round {
	r := &round{now: timestamppb.New(now)}
	r.assigned = r.status(swarmv1.TaskState_ASSIGNED, messageAssigned, "")
	r.confirmed = r.status(swarmv1.TaskState_ASSIGNED, messageConfirmed, "")
	cs.evict(r, view)

	cs.groupOrder = slices.DeleteFunc(cs.groupOrder, func(g *group) bool { return g.waiting == 0 })
	changed := changedSet{ids: cs.nodes.Changed()}
	// Tasks with a preassigned or preferred node come first.
	for _, chosen := range []bool{true, false} {
		for _, g := range cs.groupOrder {
			if (g.key.node != "" || g.key.volumeNode != "") == chosen {
				cs.scheduleGroup(r, view, g, &changed, now)
			}
		}
	}
	cs.networkChanged = false
	if len(r.updates) == 0 {
		cs.rebalance(r, view, now)
	}
	if len(cs.requirements) > 2*len(cs.groupOrder)+1000 {
		clear(cs.requirements)
	}
	return r
}

// changedSet has the nodes that may have become suitable, or unsuitable, since the last round.
type changedSet struct {
	ids []string
	set map[string]bool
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

// scheduleGroup chooses nodes for the tasks of a group as long as some fit, and sets the reason on
// the other tasks. For a group that had to wait before, it checks only the nodes that have changed.
func (cs *clusterState) scheduleGroup(r *round, view *store.View, g *group, changed *changedSet, now time.Time) {
	if reason := startorder.Reason(view, view.Services.Get(g.key.service)); reason != "" {
		g.noNodeFits = false // nodes that change meanwhile are not looked at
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
	if g.key.volumeNode != "" && changed.has(g.key.volumeNode) {
		g.noNodeFits = false // the tasks may no longer have to wait for it
	}
	if now.Before(g.retryAt) {
		r.recheckAt(g.retryAt)
		cs.reportReason(r, g, 0, g.networkError, func(text string) bool { return text == g.networkError })
		return
	}
	count := g.waiting
	if g.networkError != "" {
		count = 1 // try one task first
	}
	var among []string
	if g.noNodeFits {
		among = cs.nodesWithRoom(g, changed)
	}
	rest := 0
	if !g.noNodeFits || len(among) > 0 {
		found := 0
		if found, rest = cs.reserve(r, g, count, now, among); found == count {
			g.noNodeFits = false
			return
		}
	}
	if !g.noNodeFits || cs.reasonMayDiffer(g, changed) {
		cs.explain(g)
	}
	g.noNodeFits, g.networkError = true, ""
	if g.key.node == "" && cs.waitsForVolumeNode(g) {
		text := volumeNodeReason(g.refusal, view.Nodes.Get(g.key.volumeNode))
		cs.reportReason(r, g, rest, text, func(known string) bool { return known == text })
		return
	}
	cs.reportReason(r, g, rest, g.refusal.Error(), g.refusal.MatchesMessage)
}

func (r *round) recheckAt(at time.Time) {
	if r.requeueAt.IsZero() || at.Before(r.requeueAt) {
		r.requeueAt = at
	}
}

// nodesWithRoom returns the changed nodes on which a task of a waiting group now fits.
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

// reasonMayDiffer reports whether the main reason of a group may have changed since it was
// computed. There are nine reasons, so another one can only be the most frequent after a ninth
// of the nodes has changed.
func (cs *clusterState) reasonMayDiffer(g *group, changed *changedSet) bool {
	if g.key.node != "" {
		return changed.has(g.key.node)
	}
	g.nodeChanges += len(changed.ids)
	return g.nodeChanges > cs.nodes.Len()/9
}

func (cs *clusterState) explain(g *group) {
	g.nodeChanges = 0
	if g.key.node != "" {
		g.refusal = cs.nodes.ExplainOn(g.requirements, g.key.node)
	} else if cs.waitsForVolumeNode(g) {
		g.refusal = cs.nodes.ExplainOn(g.requirements, g.key.volumeNode)
	} else {
		g.refusal = cs.nodes.Explain(g.requirements)
	}
}

// reserve reserves resources for the first tasks of a group. It returns the number of tasks that
// got a node, and the index of the first task left. If among is empty, it considers all nodes.
func (cs *clusterState) reserve(r *round, g *group, count int, now time.Time, among []string) (found, rest int) {
	var places []nodeset.Placement
	status := r.assigned
	if g.key.node != "" {
		status = r.confirmed
	}
	if on := cmp.Or(g.key.node, g.key.volumeNode); on != "" {
		for len(places) < count {
			at, ok := cs.nodes.PlaceOn(g.requirements, on)
			if !ok {
				break
			}
			places = append(places, at)
		}
	}
	if g.key.node == "" && len(places) < count && !cs.waitsForVolumeNode(g) {
		places = append(places, cs.nodes.Place(g.requirements, count-len(places), now, among...)...)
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

// reportReason stores the reason why tasks wait on the tasks of a group from index rest on, except
// on those that already have it.
func (cs *clusterState) reportReason(r *round, g *group, rest int, reason string, known func(text string) bool) {
	if !known(g.reason) {
		g.reason, g.reported = reason, 0
	}
	var status *swarmv1.TaskStatus
	for _, t := range g.tasks[max(g.reported, rest):] {
		if t == nil || t.GetStatus().GetState() == swarmv1.TaskState_PENDING && known(t.GetStatus().GetErr()) {
			continue
		}
		if status == nil {
			status = r.status(swarmv1.TaskState_PENDING, messagePending, g.reason)
		}
		r.updates = append(r.updates, statusUpdate{task: t, status: status, group: g})
	}
	g.reported = len(g.tasks)
}

// setRequirements sets the requirements of a group from its first task.
func (cs *clusterState) setRequirements(view *store.View, g *group) {
	t := g.tasks[slices.IndexFunc(g.tasks, func(t *swarmv1.Task) bool { return t != nil })]
	drivers := tasks.NetworkDrivers(t, view.Services.Get(t.GetServiceId()), view.Networks.Find)
	g.needsNetwork = len(drivers) > 0 || len(t.GetEndpoint().GetSpec().GetPorts()) > 0
	if g.requirements = cs.requirements[g.key.specKey]; g.requirements != nil {
		return
	}
	g.requirements = nodeset.NewGroup(t, drivers, cs.strategy)
	cs.requirements[g.key.specKey] = g.requirements
}
