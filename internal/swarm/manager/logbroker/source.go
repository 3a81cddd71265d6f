package logbroker

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/logcursor"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	// Values of Tail.
	noLines  = -1
	lastLine = -2
	// maxRemoved is the number of a node's removed tasks of which late lines are still accepted.
	maxRemoved = 1000
)

// source is a node with logs of a subscription. On each of its streams, the node is first asked for the lines that
// exist, and then, for a follower, for new ones. Each request begins at the positions of the tasks.
type source struct {
	subscription *subscription
	nodeID       string
	logs         map[string]*taskLog // by task ID
	removed      []string            // the keys of logs that are no longer in the store, the oldest first
	queue        queue

	request    *request  // nil while the node is not asked
	lastActive time.Time // the start of the present wait for the node
	awaited    bool      // the lines of other nodes wait for its past lines
	lost       bool      // it is reported as not available
}

// request is what a node knows as a subscription.
type request struct {
	*swarmv1.SubscriptionMessage
	answered bool
	ended    map[string]bool // the tasks that had ended before it, by ID
}

// taskLog is the state of one task's log.
type taskLog struct {
	context *swarmv1.LogContext
	name    string
	state   swarmv1.LogPosition_State
	cursor  logcursor.Cursor
	hidden  bool // the lines of the present request only set the position
	failed  bool // the reader has the node's notice, and no line since
	removed bool
}

// unfinished reports whether the reader still needs the log.
func (l *taskLog) unfinished() bool {
	return l.state == swarmv1.LogPosition_TAIL || l.state == swarmv1.LogPosition_READING
}

// entry returns m, which may be nil, with the present position.
func (l *taskLog) entry(m *swarmv1.LogMessage) entry {
	return entry{message: m, taskID: l.context.GetTaskId(), state: l.state, position: l.cursor.Position}
}

// live reports whether the node is asked for new lines. It may then be silent for any time.
func (from *source) live() bool { return from.request != nil && from.request.GetOptions().GetFollow() }

// needed reports whether the reader still needs any log of the node.
func (from *source) needed() bool {
	if !from.subscription.follow {
		return from.awaited
	}
	for _, l := range from.logs {
		if l.unfinished() {
			return true
		}
	}
	return false
}

// askForPast replaces the request with one for the lines that exist.
func (from *source) askForPast(v *store.View, now time.Time) {
	from.cancelRequest(now)
	if !from.subscription.follow && !from.awaited {
		return
	}
	from.forgetRemoved(v, 0)
	r := from.newRequest()
	r.Selector = &swarmv1.LogSelector{}
	for _, id := range slices.Sorted(maps.Keys(from.logs)) {
		if t := v.Tasks.Get(id); from.logs[id].unfinished() && hasWritten(t) {
			r.Selector.TaskIds, r.ended[id] = append(r.Selector.TaskIds, id), tasks.Ended(t)
		}
	}
	from.request = r
	if empty(r.GetSelector()) {
		from.finishPast(v, now)
	}
}

// finishPast is called when the node has sent all lines that existed.
func (from *source) finishPast(v *store.View, now time.Time) {
	for id, l := range from.logs {
		switch {
		case from.request.ended[id]:
			l.state = swarmv1.LogPosition_COMPLETE
		case l.state == swarmv1.LogPosition_TAIL:
			l.state = swarmv1.LogPosition_READING
		default:
			continue
		}
		from.queue.push(l.entry(nil))
	}
	from.request, from.awaited, from.lastActive = nil, false, now
	if from.subscription.follow {
		from.forgetRemoved(v, 0)
		from.request = from.newRequest()
		from.request.Selector, from.request.Options.Follow = from.subscription.selector, true
	}
	from.subscription.changed.Notify()
}

// newRequest rewinds all logs, and returns a request without a selector. It asks for both streams, so that the last
// lines of a log always give a position. Its options cover all tasks, for nodes that do not know TaskSince.
func (from *source) newRequest() *request {
	asked := from.subscription.options
	m := &swarmv1.SubscriptionMessage{
		Id: randomid.New(), Options: &swarmv1.LogSubscriptionOptions{Since: asked.GetSince()},
		TaskSince: map[string]*timestamppb.Timestamp{},
	}
	var times []time.Time
	for id, l := range from.logs {
		if !l.unfinished() {
			m.CompleteTaskIds = append(m.CompleteTaskIds, id)
			continue
		}
		l.cursor.Rewind()
		since := l.cursor.Since(asked.GetSince().AsTime())
		times = append(times, since)
		l.hidden = l.state == swarmv1.LogPosition_TAIL && asked.GetTail() == noLines
		switch {
		case l.hidden:
			m.Options.Tail = lastLine
		case l.state == swarmv1.LogPosition_TAIL:
			m.Options.Tail = asked.GetTail()
		default:
			m.TaskSince[id] = timestamppb.New(since)
		}
	}
	if len(times) > 0 {
		if since := slices.MinFunc(times, time.Time.Compare); since.After(asked.GetSince().AsTime()) {
			m.Options.Since = timestamppb.New(since)
		}
	}
	return &request{SubscriptionMessage: m, ended: map[string]bool{}}
}

// cancelRequest makes the source wait for the node's next stream.
func (from *source) cancelRequest(now time.Time) {
	if from.live() {
		from.lastActive = now
	}
	from.request = nil
	from.subscription.changed.Notify()
	from.subscription.progressed.Notify()
}

// receive queues the part of m that is new to the reader.
func (from *source) receive(v *store.View, m *swarmv1.LogMessage) {
	l := from.logs[m.GetContext().GetTaskId()]
	if l == nil || l.state == swarmv1.LogPosition_COMPLETE {
		return
	}
	if m.GetNotice() {
		if !l.failed {
			from.queue.push(entry{message: m})
		}
		l.failed = true
		return
	}
	isNew, gap := l.cursor.Advance(m)
	if gap {
		text := fmt.Sprintf("lines of task %s may be missing: its node no longer has them", l.name)
		from.subscription.reportMissing(v, l.context, text)
	}
	if !isNew {
		return
	}
	if l.state == swarmv1.LogPosition_TAIL {
		l.state = swarmv1.LogPosition_READING
	}
	if l.hidden || !from.subscription.wants(m.GetStream()) {
		m = nil
	}
	l.failed = false
	from.queue.push(l.entry(m))
}

// removeTask is called when a task is no longer in the store. Its last lines may still be under way.
func (from *source) removeTask(v *store.View, id string) {
	l := from.logs[id]
	if l == nil || l.removed {
		return
	}
	l.removed, from.removed = true, append(from.removed, id)
	upToDate := from.live() && !from.lost && !from.queue.full()
	if upToDate && l.unfinished() {
		from.forget(l)
	}
	from.forgetRemoved(v, maxRemoved)
}

// forgetRemoved deletes all but the last keep removed tasks, and reports those that were not read to their end.
func (from *source) forgetRemoved(v *store.View, keep int) {
	for len(from.removed) > keep {
		id := from.removed[0]
		l := from.logs[id]
		if l.unfinished() {
			from.subscription.reportMissing(v, l.context, removedEarly(l.name))
		}
		from.forget(l)
		delete(from.logs, id)
		from.removed = from.removed[1:]
	}
}

// forget deletes the reader's position of a task.
func (from *source) forget(l *taskLog) {
	l.state = swarmv1.LogPosition_FORGOTTEN
	if !from.queue.full() || !l.cursor.IsZero() { // tasks without lines must not fill the queue of a paused reader
		from.queue.push(l.entry(nil))
		from.subscription.changed.Notify()
	}
}
