package logbroker

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// maxReports is how many reports of missing lines wait for a reader. Further ones are dropped.
const maxReports = 1000

// reportMissing reports that lines are missing: to a follower as a line, otherwise in the error at the end. Each
// line needs a task, and the docker command fails on a task that it cannot inspect. So another task stands in if
// about is nil or was removed. Without any task to name, the subscription ends with the error.
func (s *subscription) reportMissing(v *store.View, about *swarmv1.LogContext, text string) {
	if len(s.missing)+len(s.notices) >= maxReports {
		return
	}
	defer s.changed.Notify()
	if s.follow && v.Tasks.Get(about.GetTaskId()) == nil {
		for t := range selected(v, s.selector) {
			if t.GetNodeId() != "" {
				about = contextOf(t)
				break
			}
		}
	}
	if !s.follow || about == nil {
		s.missing = append(s.missing, text)
		if s.follow {
			s.err = s.warning()
		}
		return
	}
	s.notices = append(s.notices, entry{message: &swarmv1.LogMessage{
		Context: about, Timestamp: timestamppb.Now(), Stream: swarmv1.LogStream_LOG_STREAM_STDERR, Notice: true,
		Data: []byte("skep: " + text + "\n"),
	}})
}

// reportNode reports the new state of a node to a follower.
func (s *subscription) reportNode(v *store.View, from *source, state string) {
	if len(from.logs) == 0 {
		return // its tasks were reported as removed
	}
	name := cmp.Or(v.Nodes.Get(from.nodeID).GetDescription().GetHostname(), from.nodeID)
	first := slices.Min(slices.Collect(maps.Keys(from.logs)))
	s.reportMissing(v, from.logs[first].context, "node "+strconv.Quote(name)+" "+state)
}

// unfinishedTasks lists the names of the node's tasks with lines that the reader may lack.
func (from *source) unfinishedTasks() string {
	names := map[string]bool{}
	for _, l := range from.logs {
		if l.unfinished() {
			names[l.name] = true
		}
	}
	return cmp.Or(strings.Join(slices.Sorted(maps.Keys(names)), ", "), "removed tasks")
}

func contextOf(t *swarmv1.Task) *swarmv1.LogContext {
	return &swarmv1.LogContext{ServiceId: t.GetServiceId(), NodeId: t.GetNodeId(), TaskId: t.GetId()}
}

func removedEarly(task string) string {
	return "task " + task + " was removed before its log was read to the end"
}

// warning returns nil if no logs are missing. Its text is Docker's, with the names of the tasks added.
func (s *subscription) warning() error {
	reasons := slices.Clone(s.missing)
	for id, from := range s.sources {
		if from.lost {
			reasons = append(reasons, "node "+id+" is not available (with the lines of "+from.unfinishedTasks()+")")
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	slices.Sort(reasons)
	return status.Errorf(codes.Unknown, "warning: incomplete log stream. some logs could not be retrieved for the following reasons: %s",
		strings.Join(slices.Compact(reasons), ", "))
}
