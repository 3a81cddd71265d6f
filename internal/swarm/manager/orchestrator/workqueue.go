package orchestrator

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

// workqueue holds the services to reconcile, and when each is due. It can be rebuilt from the store
// at any time, and takes a few words of memory for each service and changed slot.
type workqueue struct {
	due map[string]time.Time
	// The changed slots of steady services. Other services are reconciled as a whole.
	parts map[string]*part
	// Large services are not reconciled before this time; see delayLarge.
	notBefore map[string]time.Time
	// Services to reconcile when one of their tasks starts running or finds no node.
	watchesTaskStart map[string]bool
	// runningSince has, for tasks of an update that have ended and are not handled yet, when they
	// started running.
	runningSince map[string]time.Time
}

func newWorkqueue(v *store.View, now time.Time) *workqueue {
	q := &workqueue{due: map[string]time.Time{}, parts: map[string]*part{}, notBefore: map[string]time.Time{}, watchesTaskStart: map[string]bool{}, runningSince: map[string]time.Time{}}
	q.enqueueAll(v, now)
	return q
}

// enqueueAll adds every service, and removed services that still have tasks.
func (q *workqueue) enqueueAll(v *store.View, now time.Time) {
	for s := range v.Services.All() {
		q.enqueue(s.GetId(), now)
	}
	for t := range v.Tasks.Unordered() {
		if _, known := q.due[t.GetServiceId()]; !known {
			q.enqueue(t.GetServiceId(), now)
		}
	}
}

// enqueue requests a plan for all slots of a service.
func (q *workqueue) enqueue(service string, at time.Time) {
	delete(q.parts, service)
	q.setDue(service, at)
}

// enqueueSlot requests a plan for a task's slot, or for all slots if its service is not steady.
func (q *workqueue) enqueueSlot(t *swarmv1.Task, at time.Time) {
	if p := q.parts[t.GetServiceId()]; p != nil {
		p.slots[t.GetSlot()] = true
	}
	q.setDue(t.GetServiceId(), at)
}

func (q *workqueue) setDue(service string, at time.Time) {
	if rest, ok := q.notBefore[service]; ok && rest.After(at) {
		at = rest
	}
	if due, ok := q.due[service]; !ok || at.Before(due) {
		q.due[service] = at
	}
}

// dequeue removes and returns the services that are due, the longest waiting first, and the time
// when the next one is due; zero means never.
func (q *workqueue) dequeue(now time.Time) (services []string, next time.Time) {
	for id, at := range q.due {
		switch {
		case !at.After(now):
			services = append(services, id)
		case next.IsZero() || at.Before(next):
			next = at
		}
	}
	slices.SortFunc(services, func(x, y string) int { return cmp.Or(q.due[x].Compare(q.due[y]), cmp.Compare(x, y)) })
	for _, id := range services {
		delete(q.due, id)
		delete(q.notBefore, id)
	}
	return services, next
}

// requeue puts back services that were dequeued but not reconciled. They come first next time, in
// the same order.
func (q *workqueue) requeue(services []string) {
	for i, id := range services {
		q.due[id] = time.Time{}.Add(time.Duration(i))
	}
}

// Reconciling a whole service reads all its tasks, which takes some tenths of a microsecond per task.
// Afterwards a large service is not reconciled again for delayPerTask times its number of tasks. So
// no service takes more than a small share of a processor while its tasks keep changing, and
// changes that arrive together are handled together. Small services, and large ones without recent
// changes, are never delayed.
const (
	delayPerTask = 3 * time.Microsecond
	largeService = 1000
)

func (q *workqueue) delayLarge(service string, tasks int, now time.Time) {
	if tasks >= largeService {
		q.notBefore[service] = now.Add(time.Duration(tasks) * delayPerTask)
	}
}

// onCommit enqueues the services whose plans may change because of a commit.
func (q *workqueue) onCommit(v *store.View, c *store.Commit, now time.Time) {
	for _, e := range c.Events {
		switch o := e.Object.(type) {
		case *swarmv1.Task:
			old, _ := e.Old.(*swarmv1.Task)
			q.onTaskEvent(v, e.Action, old, o, now)
		case *swarmv1.Service:
			old, _ := e.Old.(*swarmv1.Service)
			resumed := old.GetUpdateStatus() != nil && o.GetUpdateStatus() == nil
			if old == nil || resumed || old.GetSpec() != o.GetSpec() || old.GetSpecVersion().GetIndex() != o.GetSpecVersion().GetIndex() || old.GetJobStatus() != o.GetJobStatus() {
				q.enqueue(o.GetId(), now)
			}
		case *swarmv1.Node:
			old, _ := e.Old.(*swarmv1.Node)
			q.onNodeEvent(v, old, o, now)
		case *swarmv1.Cluster:
			old, _ := e.Old.(*swarmv1.Cluster)
			if old.GetSpec().GetOrchestration().GetTaskHistoryRetentionLimit() != o.GetSpec().GetOrchestration().GetTaskHistoryRetentionLimit() {
				q.enqueueAll(v, now)
			}
		}
	}
}

func (q *workqueue) onTaskEvent(v *store.View, action store.Action, old, t *swarmv1.Task, now time.Time) {
	switch {
	case action == store.Create:
		if extension.NotesOf(t).Replaces != "" {
			q.enqueueSlot(t, now)
		}
		return // others were created by the orchestrator itself
	case action == store.Remove:
		delete(q.runningSince, t.GetId())
		// A task that was removed before it had ended may have blocked other tasks.
		if tasks.Wanted(t) || !tasks.Ended(t) && v.Services.Get(t.GetServiceId()) != nil {
			q.enqueueSlot(t, now)
		}
		return
	case !tasks.Wanted(t):
		delete(q.runningSince, t.GetId())
	}
	before, after := phaseOf(old), phaseOf(t)
	if before == after && !affectsService(after, old.GetStatus(), t.GetStatus()) {
		return
	}
	if before == running && tasks.EndedItself(t) && q.watchesTaskStart[t.GetServiceId()] {
		q.runningSince[t.GetId()] = old.GetStatus().GetTimestamp().AsTime()
	}
	switch after {
	case assigned: // its node may have been removed meanwhile
		if n := v.Nodes.Get(t.GetNodeId()); keepsTasks(n) {
			return
		}
	case unschedulable, running:
		if !q.watchesTaskStart[t.GetServiceId()] {
			return
		}
	}
	q.enqueueSlot(t, now)
}

// affectsService reports whether a status matters to a plan although the phase is the same: the
// reason why no node fits has changed, or the task has become ready.
func affectsService(p phase, old, now *swarmv1.TaskStatus) bool {
	return (p == unschedulable || p == running) && !extension.SameText(old, now)
}

// phase is the part of a task's state that plans depend on.
type phase uint8

const (
	waiting       phase = iota
	unschedulable       // no node fits
	assigned
	running
	ended
)

func phaseOf(t *swarmv1.Task) phase {
	switch {
	case tasks.Ended(t):
		return ended
	case isRunning(t):
		return running
	case wasAssigned(t):
		return assigned
	case t.GetStatus().GetState() == swarmv1.TaskState_PENDING:
		return unschedulable
	}
	return waiting
}

// onNodeEvent enqueues all global services if a node changes in a way that matters to placement. It
// enqueues the services with tasks on a node if the node was removed, drained or activated, or if it
// went down or came back.
func (q *workqueue) onNodeEvent(v *store.View, old, n *swarmv1.Node, now time.Time) {
	gone := v.Nodes.Get(n.GetId()) == nil
	if gone || old != nil && (keepsTasks(old) != keepsTasks(n) || isDown(old) != isDown(n)) {
		for t := range v.Tasks.ByNode(n.GetId()) {
			q.enqueueSlot(t, now)
		}
	}
	if old != nil && !gone && isDown(old) == isDown(n) && proto.Equal(old.GetSpec(), n.GetSpec()) &&
		proto.Equal(old.GetDescription(), n.GetDescription()) && old.GetRole() == n.GetRole() && old.GetStatus().GetAddr() == n.GetStatus().GetAddr() {
		return
	}
	for s := range v.Services.All() {
		if tasks.IsGlobal(s) {
			q.enqueue(s.GetId(), now)
		}
	}
}
