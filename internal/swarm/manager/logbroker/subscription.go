package logbroker

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

const (
	// listenTimeout is how long to wait for a node to open its subscription stream. Nodes may need
	// that long to find a new leader.
	listenTimeout = 10 * time.Second
	// publishTimeout is how long a node may take for its first or next message.
	publishTimeout = 30 * time.Second
	// drainTime is the time for messages that were written just before the end.
	drainTime = 2 * time.Second
)

// subscription is one call of SubscribeLogs. The first fields are immutable; leaderState.mu guards
// the others.
type subscription struct {
	id       string
	selector *swarmv1.LogSelector
	options  *swarmv1.LogSubscriptionOptions
	buffer   *buffer
	changed  wake.Signal // the sources have changed

	sources map[string]*source // by node ID
	missing []string           // reasons for logs that no node has
	// exhausted is the time at which the last selected task has ended.
	exhausted time.Time
}

// source is a node with logs of a subscription.
type source struct {
	selector   *swarmv1.LogSelector
	options    *swarmv1.LogSubscriptionOptions
	listener   *listener // the stream on which the node was notified; nil if it was not
	lastActive time.Time // time of the node's last activity, or at which it should have started
	last       *timestamppb.Timestamp
	blocked    int // number of calls that are blocked by the reader
	done       bool
	lost       string // why its remaining logs are missing
}

func (s *subscription) follows() bool { return s.options.GetFollow() }

// begin adds the nodes that have selected tasks now. If no selected task can write any more, Follow
// is ignored.
func (s *subscription) begin(v *store.View, now time.Time) {
	if s.follows() && exhausted(v, s.selector) {
		s.options = &swarmv1.LogSubscriptionOptions{Streams: s.options.GetStreams(), Tail: s.options.GetTail(), Since: s.options.GetSince()}
	}
	if s.follows() {
		for t := range selected(v, s.selector) {
			s.join(t, s.options, now)
		}
		for _, id := range s.selector.GetNodeIds() {
			s.add(id, s.selector, s.options, now)
		}
		return
	}
	written := map[string][]string{} // task IDs by node ID
	seen := map[string]bool{}
	for t := range selected(v, s.selector) {
		if seen[t.GetId()] {
			continue
		}
		seen[t.GetId()] = true
		switch {
		case hasWritten(t):
			written[t.GetNodeId()] = append(written[t.GetNodeId()], t.GetId())
		case t.GetNodeId() == "" && tasks.Wanted(t):
			s.missing = append(s.missing, fmt.Sprintf("task %s has not been scheduled", t.GetId()))
		}
	}
	for nodeID, ids := range written {
		s.add(nodeID, &swarmv1.LogSelector{TaskIds: ids}, s.options, now)
		if !available(v.Nodes.Get(nodeID)) {
			s.failNode(nodeID, unavailable(nodeID))
		}
	}
}

// join adds the node of a new task. All logs of the task so far are new, so options must not limit
// them.
func (s *subscription) join(t *swarmv1.Task, options *swarmv1.LogSubscriptionOptions, now time.Time) (added bool) {
	if t.GetNodeId() == "" || t.GetStatus().GetState() < swarmv1.TaskState_ASSIGNED {
		return false
	}
	return s.add(t.GetNodeId(), s.selector, options, now)
}

func (s *subscription) add(nodeID string, selector *swarmv1.LogSelector, options *swarmv1.LogSubscriptionOptions, now time.Time) (added bool) {
	if s.sources[nodeID] != nil {
		return false
	}
	s.sources[nodeID] = &source{selector: selector, options: options, lastActive: now}
	return true
}

// all returns the options without Tail, and with Since after known if that is not nil.
func all(o *swarmv1.LogSubscriptionOptions, known *timestamppb.Timestamp) *swarmv1.LogSubscriptionOptions {
	since := o.GetSince()
	if known != nil {
		since = timestamppb.New(known.AsTime().Add(1))
	}
	return &swarmv1.LogSubscriptionOptions{Streams: o.GetStreams(), Follow: o.GetFollow(), Since: since}
}

func unavailable(nodeID string) string { return fmt.Sprintf("node %s is not available", nodeID) }

// failNode stops waiting for a node, unless the subscription follows: then the node may return.
func (s *subscription) failNode(nodeID, why string) {
	if from := s.sources[nodeID]; from != nil && !from.done && from.lost == "" && !s.follows() {
		from.lost = why
		s.changed.Notify()
	}
}

// ended reports whether the subscription is complete. If not, it returns when to check again, or
// zero if no check is needed. It stops waiting for nodes that have timed out.
func (s *subscription) ended(now time.Time) (ended bool, again time.Time) {
	if s.follows() {
		if s.exhausted.IsZero() {
			return false, time.Time{}
		}
		end := s.exhausted
		for _, from := range s.sources {
			if from.blocked > 0 {
				return false, now.Add(drainTime)
			}
			if from.lastActive.After(end) {
				end = from.lastActive
			}
		}
		end = end.Add(drainTime)
		return !now.Before(end), end
	}
	ended = true
	for id, from := range s.sources {
		if from.done || from.lost != "" {
			continue
		}
		limit := listenTimeout
		if from.listener != nil {
			limit = publishTimeout
		}
		due := from.lastActive.Add(limit)
		if from.blocked > 0 {
			due = now.Add(publishTimeout)
		}
		if !now.Before(due) {
			from.lost = unavailable(id)
			continue
		}
		ended = false
		if again.IsZero() || due.Before(again) {
			again = due
		}
	}
	return ended, again
}

// warning returns nil if no logs are missing. Its text is Docker's.
func (s *subscription) warning() error {
	reasons := slices.Clone(s.missing)
	for _, from := range s.sources {
		if from.lost != "" {
			reasons = append(reasons, from.lost)
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	slices.Sort(reasons)
	return status.Errorf(codes.Unknown, "warning: incomplete log stream. some logs could not be retrieved for the following reasons: %s", strings.Join(reasons, ", "))
}
