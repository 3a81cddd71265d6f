package agent_test

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// fakeManager assigns tasks to any number of nodes.
type fakeManager struct {
	swarmv1.UnimplementedDispatcherServer
	pipe *rpc.Pipe
	logs *fakeLogBroker

	mu          sync.Mutex // guards all fields below
	changed     chan struct{}
	nodes       map[string]*fakeNode
	reports     int // calls of UpdateTaskStatus
	sessionsEnd chan struct{}
}

// fakeNode is the manager's state of one node.
type fakeNode struct {
	tasks          map[string]*swarmv1.Task // with the statuses reported by the node
	secrets        []*swarmv1.Secret
	changes        []*swarmv1.AssignmentChange // all changes to the assignments
	reportedStates map[string][]swarmv1.TaskState
	subscribed     bool // the node has opened its assignments stream
	dropNext       bool // the next message is lost
}

func newFakeManager(t testing.TB) *fakeManager {
	b := &fakeManager{pipe: rpc.NewPipe(), logs: newFakeLogBroker(), changed: make(chan struct{}), nodes: map[string]*fakeNode{}, sessionsEnd: make(chan struct{})}
	server := grpc.NewServer(grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second})) // agents check idle connections often
	swarmv1.RegisterDispatcherServer(server, b)
	swarmv1.RegisterLogBrokerServer(server, b.logs)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(b.pipe) })
	t.Cleanup(func() { server.Stop(); serving.Wait() })
	return b
}

// runAgent runs an agent until stop is called.
func (b *fakeManager) runAgent(t testing.TB, id, dir string, exec executor.Executor) (stop func()) {
	a := agent.New(agent.Config{
		Connect: func(context.Context) (*grpc.ClientConn, func(bool), error) {
			conn, err := b.pipe.Connect()
			return conn, func(bool) { _ = conn.Close() }, err
		},
		Describe: func(context.Context) (*swarmv1.NodeDescription, error) {
			return &swarmv1.NodeDescription{Hostname: id}, nil
		},
		Messages: func(*swarmv1.SessionMessage) {},
		Executor: exec, Dir: dir,
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := a.Run(ctx); err != nil {
			t.Errorf("the agent ended: %v", err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

// change calls f with a node's state, and sends the node the changes that f has added.
func (b *fakeManager) change(id string, f func(w *fakeNode)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f(b.node(id))
	b.notify()
}

func (b *fakeManager) node(id string) *fakeNode {
	if b.nodes[id] == nil {
		b.nodes[id] = &fakeNode{tasks: map[string]*swarmv1.Task{}, reportedStates: map[string][]swarmv1.TaskState{}}
	}
	return b.nodes[id]
}

func (b *fakeManager) notify() {
	close(b.changed)
	b.changed = make(chan struct{})
}

// loseStatuses ends all sessions and forgets the reported statuses, like a leader that failed
// before it stored them.
func (b *fakeManager) loseStatuses() {
	b.fallBackTo(&swarmv1.TaskStatus{State: swarmv1.TaskState_ASSIGNED})
}

// fallBackTo ends all sessions, and gives each task an earlier status. Later reports were lost with the session.
func (b *fakeManager) fallBackTo(earlier *swarmv1.TaskStatus) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, w := range b.nodes {
		for id, t := range w.tasks {
			t = proto.CloneOf(t)
			t.Status = earlier
			w.tasks[id] = t
		}
	}
	close(b.sessionsEnd)
	b.sessionsEnd = make(chan struct{})
}

func (w *fakeNode) assign(t *swarmv1.Task) {
	w.tasks[t.GetId()] = t
	w.changes = append(w.changes, taskChange(t, swarmv1.AssignmentChange_UPDATE))
}

func (w *fakeNode) setDesired(id string, desired swarmv1.TaskState) {
	t := proto.CloneOf(w.tasks[id])
	t.DesiredState = desired
	w.assign(t)
}

func (w *fakeNode) remove(id string) {
	w.changes = append(w.changes, taskChange(w.tasks[id], swarmv1.AssignmentChange_REMOVE))
	delete(w.tasks, id)
}

func taskChange(t *swarmv1.Task, action swarmv1.AssignmentChange_AssignmentAction) *swarmv1.AssignmentChange {
	return &swarmv1.AssignmentChange{Action: action, Assignment: &swarmv1.Assignment{Item: &swarmv1.Assignment_Task{Task: t}}}
}

// waitFor blocks until want returns true for a node.
func (b *fakeManager) waitFor(t testing.TB, id string, want func(w *fakeNode) bool) {
	t.Helper()
	limit := time.After(testTimeout)
	for {
		b.mu.Lock()
		changed, good := b.changed, want(b.node(id))
		b.mu.Unlock()
		if good {
			return
		}
		select {
		case <-changed:
		case <-limit:
			b.mu.Lock()
			defer b.mu.Unlock()
			t.Fatalf("timed out waiting for a change; the reported states are %v", b.node(id).reportedStates)
		}
	}
}

func (w *fakeNode) allIn(state swarmv1.TaskState) bool {
	for _, t := range w.tasks {
		if t.GetStatus().GetState() != state {
			return false
		}
	}
	return true
}

func (b *fakeManager) Session(r *swarmv1.SessionRequest, stream grpc.ServerStreamingServer[swarmv1.SessionMessage]) error {
	id := r.GetDescription().GetHostname()
	err := stream.Send(&swarmv1.SessionMessage{SessionId: id, Node: &swarmv1.Node{Id: id, Description: r.GetDescription()}})
	if err != nil {
		return err
	}
	b.mu.Lock()
	over := b.sessionsEnd
	b.mu.Unlock()
	select {
	case <-over:
		return status.Error(codes.Aborted, "another manager leads")
	case <-stream.Context().Done():
		return nil
	}
}

func (b *fakeManager) Heartbeat(context.Context, *swarmv1.HeartbeatRequest) (*swarmv1.HeartbeatResponse, error) {
	return &swarmv1.HeartbeatResponse{Period: durationpb.New(time.Minute)}, nil
}

func (b *fakeManager) Assignments(r *swarmv1.AssignmentsRequest, stream grpc.ServerStreamingServer[swarmv1.AssignmentsMessage]) error {
	b.mu.Lock()
	w := b.node(r.GetSessionId())
	m := &swarmv1.AssignmentsMessage{ResultsIn: "0"}
	for t := range maps.Values(w.tasks) {
		m.Changes = append(m.Changes, taskChange(t, swarmv1.AssignmentChange_UPDATE))
	}
	for _, s := range w.secrets {
		m.Changes = append(m.Changes, &swarmv1.AssignmentChange{Assignment: &swarmv1.Assignment{Item: &swarmv1.Assignment_Secret{Secret: s}}})
	}
	sent := len(w.changes)
	w.subscribed = true
	b.notify()
	changed := b.changed
	b.mu.Unlock()
	for n := 1; ; n++ {
		if err := stream.Send(m); err != nil {
			return err
		}
		for m = nil; m == nil; {
			select {
			case <-changed:
			case <-stream.Context().Done():
				return nil
			}
			b.mu.Lock()
			changed = b.changed
			if more := w.changes[sent:]; len(more) > 0 {
				m = &swarmv1.AssignmentsMessage{
					Type: swarmv1.AssignmentsMessage_INCREMENTAL, AppliesTo: strconv.Itoa(n - 1), ResultsIn: strconv.Itoa(n), Changes: more,
				}
				sent = len(w.changes)
				if w.dropNext {
					m, w.dropNext = nil, false
					n++
					b.notify()
				}
			}
			b.mu.Unlock()
		}
	}
}

func (b *fakeManager) UpdateTaskStatus(_ context.Context, r *swarmv1.UpdateTaskStatusRequest) (*swarmv1.UpdateTaskStatusResponse, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reports++
	w := b.node(r.GetSessionId())
	for _, u := range r.GetUpdates() {
		t := w.tasks[u.GetTaskId()]
		if t == nil || u.GetStatus().GetState() < t.GetStatus().GetState() {
			continue
		}
		further := u.GetStatus().GetState() != t.GetStatus().GetState()
		t = proto.CloneOf(t)
		t.Status = u.GetStatus()
		w.tasks[u.GetTaskId()] = t
		if further {
			w.reportedStates[t.GetId()] = append(w.reportedStates[t.GetId()], t.GetStatus().GetState())
		}
	}
	b.notify()
	return &swarmv1.UpdateTaskStatusResponse{}, nil
}

// fakeLogBroker sends subscriptions, and collects the published logs.
type fakeLogBroker struct {
	swarmv1.UnimplementedLogBrokerServer
	subscriptions chan *swarmv1.SubscriptionMessage
	published     chan *swarmv1.PublishLogsMessage
}

func newFakeLogBroker() *fakeLogBroker {
	return &fakeLogBroker{subscriptions: make(chan *swarmv1.SubscriptionMessage), published: make(chan *swarmv1.PublishLogsMessage, 1000)}
}

func (b *fakeLogBroker) ListenSubscriptions(_ *swarmv1.ListenSubscriptionsRequest, stream grpc.ServerStreamingServer[swarmv1.SubscriptionMessage]) error {
	for {
		select {
		case m := <-b.subscriptions:
			if err := stream.Send(m); err != nil {
				return err
			}
		case <-stream.Context().Done():
			return nil
		}
	}
}

func (b *fakeLogBroker) PublishLogs(stream grpc.ClientStreamingServer[swarmv1.PublishLogsMessage, swarmv1.PublishLogsResponse]) error {
	for {
		m, err := stream.Recv()
		if err != nil {
			return errors.Join(stream.SendAndClose(&swarmv1.PublishLogsResponse{}))
		}
		b.published <- m
	}
}
