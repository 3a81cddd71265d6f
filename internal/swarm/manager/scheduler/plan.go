package scheduler

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/model/extension"
)

const (
	messageAssigned  = "scheduler assigned task to node"
	messageConfirmed = "scheduler confirmed task can run on preassigned node"
	messagePending   = "pending task scheduling"
)

// round has the input and the decisions of one scheduling round.
type round struct {
	view           *store.View
	now            time.Time
	changed        []string                  // IDs of the nodes that have changed since the last round
	changedSet     map[string]bool           // built from changed on first use
	awaitedReports map[string]extension.Wait // see clusterState.awaitedReports

	updates     []statusUpdate
	volumeMoves []volumeMove
	moves       []move
	// requeueAt is when the next round runs even if nothing changes. Zero means no timer.
	requeueAt time.Time

	// sets is nil until dataSets is called, and homePlan until homePlanOf is.
	sets     []*datagroup.Set
	homePlan *homePlan
	// reserved is nil if no waiting task competes for room.
	reserved *reservations
	// leaseDemands is nil until demands is called, and spare is valid once hasSpare is set.
	leaseDemands []*datagroup.Demand
	spare        []spareRoom
	hasSpare     bool
	// placed has the slots with local volumes that have got a node in this round.
	placed map[slotKey]bool
	// stranded has the groups that placeTasks leaves to planVolumeMoves.
	stranded []*group
	// ongoingMoves has the moves of earlier rounds that this one has reserved a place for.
	ongoingMoves []volumeMove
	// successorUpdates is the number of updates that placeSuccessor has added.
	successorUpdates int
	// All assignments of the round share these statuses, which saves allocations.
	assigned, confirmed *swarmv1.TaskStatus
}

type slotKey struct {
	service string
	slot    uint64
}

// statusUpdate is a planned change of a task's status. If the state is ASSIGNED, placement names the
// node, and the task's resources are already reserved there.
type statusUpdate struct {
	task         *swarmv1.Task
	status       *swarmv1.TaskStatus
	group        *group // nil for evicted tasks
	placement    nodeset.Placement
	awayFromHome bool // see extension.TaskNotes
}

// plan decides one round. It does not write to the store.
func (cs *clusterState) plan(view *store.View, now time.Time) *round {
	r := cs.beginRound(view, now)
	cs.planEvictions(r)
	cs.reserveForLostReplicas(r)

	// Tasks and volumes that need certain nodes come first, before other tasks fill those nodes.
	cs.placeTasks(r, pinnedGroups)
	cs.planVolumeMoves(r)
	cs.placeTasks(r, otherGroups)
	for i, u := range r.updates {
		r.updates[i].awayFromHome = u.assigns() && cs.isAwayFromHome(r, u.task, u.placement.Node.GetId())
	}
	for _, m := range slices.Concat(r.volumeMoves, r.ongoingMoves) {
		cs.nodes.Undo(m.group.requirements, m.placement)
	}

	if len(r.updates) == 0 {
		cs.planTaskMoves(r)
	}
	cs.releaseReservations(r.reserved)
	return r
}

// beginRound prepares cs for a round, and discards the answers that events have outdated.
func (cs *clusterState) beginRound(view *store.View, now time.Time) *round {
	cs.updateSuccessions(view)
	cs.groupOrder = slices.DeleteFunc(cs.groupOrder, func(g *group) bool { return g.waiting == 0 })
	// The cache keeps entries of old service versions, so it needs a bound.
	if cs.driverChanged || len(cs.requirements) > 2*len(cs.groupOrder)+1000 {
		clear(cs.requirements)
	}
	for _, g := range cs.groupOrder {
		siteChanged := cs.volumesChanged && g.hasVolumes()
		if cs.driverChanged || siteChanged || g.networkError != nil {
			g.resetAnswers()
		}
		if cs.networkChanged {
			g.retryAt = time.Time{}
			g.retry.Reset()
		}
	}
	cs.driverChanged, cs.networkChanged, cs.volumesChanged = false, false, false

	r := &round{view: view, now: now, changed: cs.nodes.Changed(), awaitedReports: cs.awaitedReports(view)}
	r.placed = map[slotKey]bool{}
	r.assigned = r.status(swarmv1.TaskState_ASSIGNED, messageAssigned, "", nil)
	r.confirmed = r.status(swarmv1.TaskState_ASSIGNED, messageConfirmed, "", nil)
	return r
}

// recheckAt makes the next round run no later than at, unless that is zero.
func (r *round) recheckAt(at time.Time) {
	if !at.IsZero() && (r.requeueAt.IsZero() || at.Before(r.requeueAt)) {
		r.requeueAt = at
	}
}

func (r *round) status(state swarmv1.TaskState, message, err string, cause *swarmv1.Cause) *swarmv1.TaskStatus {
	s := &swarmv1.TaskStatus{State: state, Timestamp: timestamppb.New(r.now), Message: message, Err: err}
	extension.SetCause(s, cause)
	return s
}

// assign adds an assignment to r for each placement, taking the waiting tasks of g in order. It returns the index
// in g.tasks at which the unplaced tasks begin.
func (r *round) assign(g *group, places []nodeset.Placement) (rest int) {
	status := r.assigned
	if g.key.node != "" {
		status = r.confirmed
	}
	r.updates = slices.Grow(r.updates, len(places))
	for _, at := range places {
		for g.tasks[rest] == nil {
			rest++
		}
		r.updates = append(r.updates, statusUpdate{task: g.tasks[rest], status: status, group: g, placement: at})
		rest++
	}
	return rest
}

// report gives all tasks of g a reason for waiting. An empty reason leaves their statuses unchanged.
func (r *round) report(g *group, reason extension.Wait) {
	if reason.Text != "" {
		r.reportFrom(g, 0, reason, reason.SameText)
	}
}

// reportFrom adds a PENDING status with the given reason to r for each task in g.tasks[rest:]. To avoid
// needless writes, it skips tasks that already have an equivalent error according to sameReason.
func (r *round) reportFrom(g *group, rest int, reason extension.Wait, sameReason func(extension.Wait) bool) {
	if !sameReason(g.reason) {
		g.reason, g.reported = reason, 0
	}
	var status *swarmv1.TaskStatus
	for _, t := range g.tasks[max(g.reported, rest):] {
		pending := t.GetStatus().GetState() == swarmv1.TaskState_PENDING
		known := extension.Wait{Text: t.GetStatus().GetErr(), Cause: extension.CauseOf(t.GetStatus())}
		if t == nil || (pending && sameReason(known)) {
			continue
		}
		if status == nil {
			status = r.status(swarmv1.TaskState_PENDING, messagePending, g.reason.Text, g.reason.Cause)
		}
		r.updates = append(r.updates, statusUpdate{task: t, status: status, group: g})
	}
	g.reported = len(g.tasks)
}
