package dispatcher_test

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func reports(all map[string]*swarmv1.TaskStatus) (updates []*swarmv1.UpdateTaskStatusRequest_TaskStatusUpdate) {
	for id, s := range all {
		updates = append(updates, &swarmv1.UpdateTaskStatusRequest_TaskStatusUpdate{TaskId: id, Status: s})
	}
	return updates
}

func TestUpdateTaskStatus_writesOnlyNewStatuses(t *testing.T) {
	s := swarmWithoutTimeouts(t)
	create(t, s, task("a", "n0", assigned), task("b", "n0", running), task("c", "n0", shutdown), task("last", "n0", assigned))
	started := make(chan time.Duration, 9)
	d := dispatcher.New(dispatcher.Config{Store: s, Members: members, NodeID: "m", Started: func(took time.Duration) { started <- took }})
	defer run(t, d)()
	a := join(t, d, "n0")
	say := func(all map[string]*swarmv1.TaskStatus) {
		t.Helper()
		if _, err := d.UpdateTaskStatus(as("n0"), &swarmv1.UpdateTaskStatusRequest{SessionId: a.session, Updates: reports(all)}); err != nil {
			t.Fatal(err)
		}
	}
	before := s.View()
	say(map[string]*swarmv1.TaskStatus{
		"unheard": {State: running},
		"a":       {State: running, Message: "started", RuntimeStatus: &swarmv1.TaskStatus_Container{Container: &swarmv1.ContainerStatus{ContainerId: "x"}}},
		"b":       {State: running},
		"c":       {State: running},
	})
	await(t, s, func(v *store.View) bool { return v.Tasks.Get("a").GetStatus().GetState() == running })
	got := s.View().Tasks.Get("a").GetStatus()
	if got.GetMessage() != "started" || got.GetContainer().GetContainerId() != "x" || got.GetAppliedBy() != "m" || got.GetAppliedAt() == nil {
		t.Errorf("got the status %v", got)
	}
	// The same status, an earlier state, and a state that nodes may not set.
	say(map[string]*swarmv1.TaskStatus{"a": {State: running, Message: "started", RuntimeStatus: got.GetRuntimeStatus()}})
	say(map[string]*swarmv1.TaskStatus{"a": {State: assigned + 1}, "b": {State: orphaned}})
	say(map[string]*swarmv1.TaskStatus{"last": {State: running}})
	await(t, s, func(v *store.View) bool { return v.Tasks.Get("last").GetStatus().GetState() == running })
	if s.View().Tasks.Get("a").GetStatus() != got {
		t.Error("an unchanged status was written again")
	}
	if len(started) != 2 || <-started <= 0 {
		t.Errorf("got %d started tasks, want 2", len(started))
	}
	for _, id := range []string{"b", "c"} {
		if s.View().Tasks.Get(id) != before.Tasks.Get(id) {
			t.Errorf("task %s was written without a new status", id)
		}
	}
}

func TestUpdateTaskStatus_truncatesLongTexts(t *testing.T) {
	s := swarmWithoutTimeouts(t)
	create(t, s, task("a", "n0", assigned))
	d, stop := lead(t, s)
	defer stop()
	a := join(t, d, "n0")
	if err := a.report(d, "a", &swarmv1.TaskStatus{State: failed, Err: strings.Repeat("ä", 1<<20)}); err != nil {
		t.Fatal(err)
	}
	await(t, s, func(v *store.View) bool { return v.Tasks.Get("a").GetStatus().GetState() == failed })
	if err := s.View().Tasks.Get("a").GetStatus().GetErr(); len(err) > 10<<10 || !utf8.ValidString(err) || !strings.HasPrefix(err, "ää") {
		t.Errorf("the error was stored with %d bytes, want at most 10 KiB of valid text", len(err))
	}
	ports := make([]*swarmv1.PortConfig, 100_000)
	for i := range ports {
		ports[i] = &swarmv1.PortConfig{TargetPort: 80}
	}
	if err := a.report(d, "a", &swarmv1.TaskStatus{PortStatus: &swarmv1.PortStatus{Ports: ports}}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("a status with 100,000 ports: got %v, want InvalidArgument", err)
	}
}

// reportingNode is the stream of node n0.
type reportingNode struct {
	grpc.ServerStream
	requests  []*swarmv1.UpdateTaskStatusRequest
	responses int
}

func (*reportingNode) Context() context.Context { return as("n0") }

func (n *reportingNode) Recv() (*swarmv1.UpdateTaskStatusRequest, error) {
	if len(n.requests) == 0 {
		return nil, io.EOF
	}
	next := n.requests[0]
	n.requests = n.requests[1:]
	return next, nil
}

func (n *reportingNode) Send(*swarmv1.UpdateTaskStatusResponse) error {
	n.responses++
	return nil
}

func TestReport_checksEachRequestAndAnswersOnlyTheFirst(t *testing.T) {
	s := swarmWithoutTimeouts(t)
	create(t, s, task("a", "n0", assigned), task("b", "n0", assigned), task("foreign", "n1", assigned))
	d := dispatcher.New(dispatcher.Config{Store: s, Members: members})
	defer run(t, d)()
	session := join(t, d, "n0").session
	for last, want := range map[string]codes.Code{"b": codes.OK, "foreign": codes.PermissionDenied} {
		node := new(reportingNode)
		for _, id := range []string{"a", last} {
			updates := reports(map[string]*swarmv1.TaskStatus{id: {State: running}})
			node.requests = append(node.requests, &swarmv1.UpdateTaskStatusRequest{SessionId: session, Updates: updates})
		}
		if err := d.Report(node); status.Code(err) != want || node.responses != 1 {
			t.Errorf("with task %s: got %d responses and %v, want 1 and %v", last, node.responses, err, want)
		}
	}
	await(t, s, func(v *store.View) bool { return v.Tasks.Get("b").GetStatus().GetState() == running })
}
