package logbroker

import (
	"fmt"
	"maps"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/logcursor"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

const (
	// listenTimeout is how long to wait for a node to open its subscription stream. Nodes may need
	// that long to find a new leader.
	listenTimeout = 10 * time.Second
	// publishTimeout is how long a node may take for its first or next past line.
	publishTimeout = 30 * time.Second
	// drainTime is the time for messages that were written just before the end.
	drainTime = 2 * time.Second
)

// subscription is one call of SubscribeLogs. The first fields are immutable; leaderState.mu guards
// the others.
type subscription struct {
	selector *swarmv1.LogSelector
	options  *swarmv1.LogSubscriptionOptions
	follow   bool        // as in options, but false if no selected task could write any more
	changed  wake.Signal // wakes the reader

	progressed wake.Broadcast     // wakes blocked nodes: the reader has taken lines, or a request has ended
	sources    map[string]*source // by node ID
	notices    []entry            // for a follower; they do not wait for lines
	missing    []string           // reasons for the error at the end
	err        error              // why it has ended early
	// exhausted is the time at which the last selected task has ended.
	exhausted time.Time
}

// newSubscription returns a subscription to the tasks in v, and the positions that the reader lacks. Tail applies
// only to tasks that had started when the reader subscribed for the first time.
func newSubscription(v *store.View, request *swarmv1.SubscribeLogsRequest, now time.Time) (s *subscription, positions []entry) {
	s = &subscription{
		selector: request.GetSelector(), options: request.GetOptions(), changed: wake.New(), sources: map[string]*source{},
		follow: request.GetOptions().GetFollow() && !exhausted(v, request.GetSelector()),
	}
	resumed := request.GetResume().GetTasks()
	for t := range selected(v, s.selector) {
		from := s.addTask(t, now)
		if from == nil {
			continue
		}
		l := from.logs[t.GetId()]
		switch p := resumed[t.GetId()]; {
		case p != nil:
			l.state, l.cursor.Position = p.GetState(), logcursor.Decode(p.GetOffsets())
		case tasks.Ended(t) && !s.expectsLines(t, v.Nodes.Get(t.GetNodeId())):
			l.state = swarmv1.LogPosition_COMPLETE
		case request.GetResume() == nil && hasWritten(t):
			l.state = swarmv1.LogPosition_TAIL
			positions = append(positions, l.entry(nil))
		}
		from.awaited = from.awaited || l.unfinished() && hasWritten(t)
	}
	for _, id := range slices.Sorted(maps.Keys(resumed)) {
		if v.Tasks.Get(id) != nil {
			continue
		}
		if resumed[id].GetState() != swarmv1.LogPosition_COMPLETE {
			s.reportMissing(v, nil, removedEarly(id))
		}
		positions = append(positions, entry{taskID: id, state: swarmv1.LogPosition_FORGOTTEN})
	}
	return s, positions
}

// expectsLines reports whether the reader needs the log of a task that has ended on the node n.
//
// The logs of a removed node are gone, like those of a removed task. A node that is down lacks no line of a task that
// had ended before the time that was asked for.
func (s *subscription) expectsLines(t *swarmv1.Task, n *swarmv1.Node) bool {
	hasEndedBefore := t.GetStatus().GetTimestamp().AsTime().Before(s.options.GetSince().AsTime())
	return hasWritten(t) && n != nil && (available(n) || !hasEndedBefore)
}

// addTask returns the source of a selected task, or nil if it has no node. A new task is read from its first line.
func (s *subscription) addTask(t *swarmv1.Task, now time.Time) *source {
	if t.GetNodeId() == "" || t.GetStatus().GetState() < swarmv1.TaskState_ASSIGNED {
		return nil
	}
	from := s.sources[t.GetNodeId()]
	if from == nil {
		from = &source{subscription: s, nodeID: t.GetNodeId(), logs: map[string]*taskLog{}, lastActive: now}
		s.sources[t.GetNodeId()] = from
	}
	if from.logs[t.GetId()] == nil {
		// The ID tells the task from the earlier and later ones of its slot.
		from.logs[t.GetId()] = &taskLog{context: contextOf(t), name: fmt.Sprintf("%s.%.12s", tasks.Name(t), t.GetId())}
		s.changed.Notify()
	}
	return from
}

func (s *subscription) wants(stream swarmv1.LogStream) bool {
	return len(s.options.GetStreams()) == 0 || slices.Contains(s.options.GetStreams(), stream)
}

// take returns the entries that the reader can get now, or that the subscription has ended. Without entries, it
// must be called again when changed is notified, or at the time again if that is not zero.
func (s *subscription) take(v *store.View, now time.Time) (entries []entry, ended bool, again time.Time) {
	lastActive := s.exhausted
	for _, from := range s.sources {
		due := s.checkNode(v, from, now)
		if !due.IsZero() && (again.IsZero() || due.Before(again)) {
			again = due
		}
		if from.lastActive.After(lastActive) {
			lastActive = from.lastActive
		}
	}
	entries, s.notices = slices.Concat(s.notices, merge(s.sources, now)), nil
	switch {
	case len(entries) > 0:
		s.progressed.Notify()
		return entries, false, now
	case !again.IsZero():
		return nil, false, again
	case !s.follow || s.exhausted.IsZero():
		return nil, !s.follow, time.Time{}
	}
	end := lastActive.Add(drainTime)
	return nil, !now.Before(end), end
}

// checkNode decides whether a node is lost or back. It returns the end of the wait for the node, or zero if there is
// no wait. Only for a follower can a lost node return.
func (s *subscription) checkNode(v *store.View, from *source, now time.Time) (due time.Time) {
	if !from.lost && !from.awaited && !from.needed() {
		return time.Time{}
	}
	switch {
	case from.live() || !from.queue.empty(): // it owes no lines, or waits for the reader
	case from.request == nil:
		due = from.lastActive.Add(listenTimeout)
	default:
		due = from.lastActive.Add(publishTimeout)
	}
	healthy := available(v.Nodes.Get(from.nodeID)) && (due.IsZero() || now.Before(due))
	responds := from.live() || from.request != nil && from.request.answered
	switch {
	case !healthy && !from.lost:
		from.lost, from.awaited = true, false
		if s.follow {
			s.reportNode(v, from, "is not available: the lines of "+from.unfinishedTasks()+" are missing until it returns")
		} else {
			from.cancelRequest(now)
		}
	case healthy && from.lost && responds:
		from.lost = false
		s.reportNode(v, from, "is available again")
	}
	if from.lost {
		return time.Time{}
	}
	return due
}
