package dispatcher_test

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/store"
)

const (
	newTask  = swarmv1.TaskState_NEW
	assigned = swarmv1.TaskState_ASSIGNED
	running  = swarmv1.TaskState_RUNNING
	failed   = swarmv1.TaskState_FAILED
	shutdown = swarmv1.TaskState_SHUTDOWN
	orphaned = swarmv1.TaskState_ORPHANED
)

// longHeartbeatPeriod sets a heartbeat period that no test reaches, however slow the machine is.
var longHeartbeatPeriod = &swarmv1.ClusterSpec{Dispatcher: &swarmv1.DispatcherConfig{HeartbeatPeriod: durationpb.New(time.Hour)}}

// swarmWithoutTimeouts returns a store with the nodes n0 and n1.
func swarmWithoutTimeouts(t *testing.T) *store.Store {
	t.Helper()
	s := swarm(t, 2, ready)
	write(t, s, func(tx *store.Tx) error {
		c := store.Copy(tx.Clusters.Get("c"))
		c.Spec = longHeartbeatPeriod
		return tx.Update(c)
	})
	return s
}

// reporter is implemented by testing.T and rapid.T.
type reporter interface {
	Helper()
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// worker applies the assignment messages of its node.
type worker struct {
	t       reporter
	stream  *stream[swarmv1.AssignmentsMessage]
	session string
	last    string
	tasks   map[string]*swarmv1.Task
	secrets map[string]*swarmv1.Secret
	configs map[string]*swarmv1.Config

	withheld string // ID of a secret that need not arrive
}

// join starts a session and an assignments stream. The first message is not read yet.
func join(t reporter, d *dispatcher.Dispatcher, nodeID string) *worker {
	t.Helper()
	s := session(d, nodeID, "")
	select {
	case first := <-s.sent:
		return ask(t, d, nodeID, first.GetSessionId())
	case err := <-s.ended:
		t.Fatalf("no session: %v", err)
		return nil
	}
}

func ask(t reporter, d *dispatcher.Dispatcher, nodeID, session string) *worker {
	return &worker{t: t, session: session, stream: call(nodeID, func(s *stream[swarmv1.AssignmentsMessage]) error {
		return d.Assignments(&swarmv1.AssignmentsRequest{SessionId: session}, s)
	})}
}

// next receives and applies one message.
func (a *worker) next() *swarmv1.AssignmentsMessage {
	a.t.Helper()
	select {
	case m := <-a.stream.sent:
		a.apply(m)
		return m
	case err := <-a.stream.ended:
		a.t.Fatalf("the stream of assignments ended: %v", err)
		return nil
	}
}

func (a *worker) apply(m *swarmv1.AssignmentsMessage) {
	a.t.Helper()
	switch m.GetType() {
	case swarmv1.AssignmentsMessage_COMPLETE:
		if a.last != "" || m.GetAppliesTo() != "" {
			a.t.Errorf("got a complete message in the middle of the stream")
		}
		a.tasks, a.secrets, a.configs = map[string]*swarmv1.Task{}, map[string]*swarmv1.Secret{}, map[string]*swarmv1.Config{}
	default:
		if a.last == "" || m.GetAppliesTo() != a.last {
			a.t.Errorf("the message applies to %q, want %q", m.GetAppliesTo(), a.last)
		}
	}
	if a.last = m.GetResultsIn(); a.last == "" {
		a.t.Errorf("a message has no ResultsIn")
	}
	for _, c := range m.GetChanges() { // like engines: tasks last, whatever the order
		take(a.t, a.secrets, c, c.GetAssignment().GetSecret())
		take(a.t, a.configs, c, c.GetAssignment().GetConfig())
	}
	for _, c := range m.GetChanges() {
		take(a.t, a.tasks, c, c.GetAssignment().GetTask())
		if t := c.GetAssignment().GetTask(); t != nil && c.GetAction() == swarmv1.AssignmentChange_UPDATE && t.GetStatus().GetState() <= running {
			for _, s := range t.GetSpec().GetContainer().GetSecrets() {
				if a.secrets[s.GetSecretId()] == nil && s.GetSecretId() != a.withheld {
					a.t.Errorf("task %s arrived before its secret %s", t.GetId(), s.GetSecretId())
				}
			}
		}
	}
}

func take[T interface {
	comparable
	GetId() string
}](t reporter, all map[string]T, c *swarmv1.AssignmentChange, o T) {
	t.Helper()
	var none T
	if o == none {
		return
	}
	if c.GetAction() == swarmv1.AssignmentChange_UPDATE {
		all[o.GetId()] = o
		return
	}
	if _, has := all[o.GetId()]; !has {
		t.Errorf("got the removal of %T %s, which the node doesn't have", o, o.GetId())
	}
	delete(all, o.GetId())
}

func (a *worker) report(d *dispatcher.Dispatcher, taskID string, s *swarmv1.TaskStatus) error {
	_, err := d.UpdateTaskStatus(a.stream.ctx, &swarmv1.UpdateTaskStatusRequest{
		SessionId: a.session, Updates: []*swarmv1.UpdateTaskStatusRequest_TaskStatusUpdate{{TaskId: taskID, Status: s}},
	})
	return err
}

func task(id, nodeID string, state swarmv1.TaskState, secrets ...string) *swarmv1.Task {
	c := &swarmv1.ContainerSpec{Image: "nginx"}
	for _, s := range secrets {
		c.Secrets = append(c.Secrets, &swarmv1.SecretReference{SecretId: s})
		c.Configs = append(c.Configs, &swarmv1.ConfigReference{ConfigId: "of " + s})
	}
	return &swarmv1.Task{
		Id: id, NodeId: nodeID, Status: &swarmv1.TaskStatus{State: state}, DesiredState: running,
		Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: c}},
	}
}

func create(t *testing.T, s *store.Store, all ...store.Object) {
	t.Helper()
	write(t, s, func(tx *store.Tx) error {
		for _, o := range all {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})
}

func secret(id string) []store.Object {
	return []store.Object{
		&swarmv1.Secret{Id: id, Spec: &swarmv1.SecretSpec{Annotations: &swarmv1.Annotations{Name: id}, Data: []byte("of " + id)}},
		&swarmv1.Config{Id: "of " + id, Spec: &swarmv1.ConfigSpec{Annotations: &swarmv1.Annotations{Name: id}}},
	}
}

func change(t *testing.T, s *store.Store, taskID string, f func(*swarmv1.Task)) {
	t.Helper()
	write(t, s, func(tx *store.Tx) error {
		n := store.Copy(tx.Tasks.Get(taskID))
		f(n)
		return tx.Update(n)
	})
}

func TestAssignments_startWithAllTasksAndTheirDependencies(t *testing.T) {
	s := swarmWithoutTimeouts(t)
	create(t, s, append(append(secret("s1"), secret("s2")...),
		task("a", "n0", assigned, "s1"), task("b", "n0", running, "s1"), task("ended", "n0", failed, "s2"),
		task("waits", "n0", newTask, "s2"), task("given up", "n0", orphaned, "s2"), task("theirs", "n1", running, "s2"))...)
	d, stop := lead(t, s)
	defer stop()
	a := join(t, d, "n0")
	if m := a.next(); m.GetType() != swarmv1.AssignmentsMessage_COMPLETE {
		t.Errorf("the first message has the type %v, want COMPLETE", m.GetType())
	}
	if len(a.tasks) != 3 || a.tasks["a"] == nil || a.tasks["b"] == nil || a.tasks["ended"] == nil {
		t.Errorf("got the tasks %v", a.tasks)
	}
	if len(a.secrets) != 1 || string(a.secrets["s1"].GetSpec().GetData()) != "of s1" || len(a.configs) != 1 {
		t.Errorf("got the secrets %v and the configs %v", a.secrets, a.configs)
	}
}

// Docker Engines ignore the resolved image.
func TestAssignments_haveTheResolvedDigestInTheName(t *testing.T) {
	s, resolved := swarmWithoutTimeouts(t), task("a", "n0", assigned)
	resolved.GetSpec().GetContainer().PullOptions = &swarmv1.ContainerSpec_PullOptions{
		Resolved: &swarmv1.ResolvedImage{Name: "nginx", Digest: "sha256:1"},
	}
	create(t, s, resolved)
	d, stop := lead(t, s)
	defer stop()
	a := join(t, d, "n0")
	a.next()
	sent, stored := a.tasks["a"].GetSpec().GetContainer(), s.View().Tasks.Get("a").GetSpec().GetContainer()
	if sent.GetImage() != "nginx@sha256:1" || stored.GetImage() != "nginx" {
		t.Errorf("the node got %s, and the store has %s", sent.GetImage(), stored.GetImage())
	}
}

func TestAssignments_sendChangesButNotTheNodesOwnReports(t *testing.T) {
	s := swarmWithoutTimeouts(t)
	create(t, s, append(secret("s"), task("a", "n0", newTask, "s"))...)
	d, stop := lead(t, s)
	defer stop()
	a := join(t, d, "n0")
	if a.next(); len(a.tasks) != 0 {
		t.Fatal("got a task that is not assigned yet")
	}
	change(t, s, "a", func(n *swarmv1.Task) { n.Status = &swarmv1.TaskStatus{State: assigned} })
	if a.next(); a.tasks["a"].GetStatus().GetState() != assigned || len(a.secrets) != 1 {
		t.Error("the assigned task or its secret is missing")
	}
	reported := func(state swarmv1.TaskState) {
		t.Helper()
		if err := a.report(d, "a", &swarmv1.TaskStatus{State: state}); err != nil {
			t.Fatal(err)
		}
		await(t, s, func(v *store.View) bool { return v.Tasks.Get("a").GetStatus().GetState() == state })
	}
	reported(running)
	change(t, s, "a", func(n *swarmv1.Task) { n.DesiredState = shutdown })
	if m := a.next(); len(m.GetChanges()) != 1 || a.tasks["a"].GetDesiredState() != shutdown {
		t.Errorf("after a status report and a new desired state: got %v, want only the change of the task", m)
	}
	reported(shutdown)
	if m := a.next(); len(m.GetChanges()) != 2 || len(a.secrets) != 0 || len(a.configs) != 0 || len(a.tasks) != 1 {
		t.Errorf("after the end of the task: got %v, want the removal of its secret and its config", m)
	}
	write(t, s, func(tx *store.Tx) error { return tx.Delete(tx.Tasks.Get("a")) })
	if a.next(); len(a.tasks) != 0 {
		t.Error("the removed task is still assigned")
	}
}

func TestAssignments_sendNewContentToTheNextTask(t *testing.T) {
	s := swarmWithoutTimeouts(t)
	create(t, s, append(secret("s"), task("t1", "n0", assigned, "s"))...)
	d, stop := lead(t, s)
	defer stop()
	node := join(t, d, "n0")
	node.next()
	write(t, s, func(tx *store.Tx) error {
		now := store.Copy(tx.Secrets.Get("s"))
		now.Spec = &swarmv1.SecretSpec{Annotations: now.GetSpec().GetAnnotations(), Data: []byte("new")}
		return tx.Update(now)
	})
	create(t, s, task("t2", "n0", assigned, "s"))
	for node.tasks["t2"] == nil {
		node.next()
	}
	if got := string(node.secrets["s"].GetSpec().GetData()); got != "new" {
		t.Errorf("the second task gets the content %q", got)
	}
}

// Docker Engines would give the task an empty file.
func TestAssignments_withholdSecretsWithoutData(t *testing.T) {
	s := swarmWithoutTimeouts(t)
	spec := &swarmv1.SecretSpec{Annotations: &swarmv1.Annotations{Name: "s"}, Driver: &swarmv1.Driver{Name: "vault"}}
	create(t, s, &swarmv1.Secret{Id: "s", Spec: spec}, task("t1", "n0", assigned, "s"))
	d, stop := lead(t, s)
	defer stop()
	node := join(t, d, "n0")
	node.withheld = "s"
	if node.next(); len(node.secrets) != 0 || node.tasks["t1"] == nil {
		t.Errorf("got the secrets %v and the tasks %v, want only the task", node.secrets, node.tasks)
	}
}

func TestAssignments_newStreamReplacesTheOldOne(t *testing.T) {
	s := swarmWithoutTimeouts(t)
	d, stop := lead(t, s)
	defer stop()
	first := join(t, d, "n0")
	first.next()
	second := ask(t, d, "n0", first.session)
	second.next()
	if err := <-first.stream.ended; status.Code(err) != codes.Aborted {
		t.Errorf("the first stream ended with %v, want Aborted", err)
	}
	create(t, s, task("a", "n0", assigned))
	if second.next(); len(second.tasks) != 1 {
		t.Error("the second stream didn't receive the task")
	}
}

func TestAssignments_ofASlowNodeAreMergedAndBlockNoOtherNode(t *testing.T) {
	s := swarmWithoutTimeouts(t)
	create(t, s, task("a", "n0", running), task("b", "n1", running))
	d, stop := lead(t, s)
	defer stop()
	quick, slow := join(t, d, "n0"), join(t, d, "n1")
	quick.next()
	room := cap(slow.stream.sent)
	last := swarmv1.TaskState(3 * room)
	for state := swarmv1.TaskState(1); state <= last; state++ {
		change(t, s, "b", func(n *swarmv1.Task) { n.DesiredState = state })
		change(t, s, "a", func(n *swarmv1.Task) { n.DesiredState = state })
		for quick.tasks["a"].GetDesiredState() != state {
			quick.next()
		}
	}
	messages := 0
	for slow.tasks["b"].GetDesiredState() != last {
		slow.next()
		messages++
	}
	if messages > room+2 { // one that was being sent, and one with all the rest
		t.Errorf("the slow node got %d messages, of which %d had room", messages, room)
	}
}

func TestAssignments_areSplitToTheMessageLimitOfGRPC(t *testing.T) {
	s := swarmWithoutTimeouts(t)
	d, stop := lead(t, s)
	defer stop()
	a := join(t, d, "n0")
	a.next()
	payload := make([]byte, 900<<10)
	var refs []*swarmv1.ConfigReference
	for _, id := range []string{"c0", "c1", "c2", "c3", "c4", "c5", "c6", "c7", "c8", "c9"} {
		create(t, s, &swarmv1.Config{Id: id, Spec: &swarmv1.ConfigSpec{Annotations: &swarmv1.Annotations{Name: id}, Data: payload}})
		refs = append(refs, &swarmv1.ConfigReference{ConfigId: id})
	}
	large := task("large", "n0", assigned)
	large.Spec.GetContainer().Configs = refs
	create(t, s, large)
	messages := 0
	for a.tasks["large"] == nil {
		if m := a.next(); m.SizeVT() > 4<<20 {
			t.Errorf("a message has %d bytes, want at most 4 MiB", m.SizeVT())
		}
		messages++
	}
	if len(a.configs) != len(refs) || messages > 4 {
		t.Errorf("the task arrived with %d configs in %d messages, want all configs in at most 4 messages", len(a.configs), messages)
	}
}

// await blocks until cond holds for the store.
func await(t reporter, s *store.Store, good func(*store.View) bool) {
	t.Helper()
	view, watch := s.Watch()
	defer watch.Close()
	for !good(view) {
		if _, err := watch.Next(context.Background()); err != nil {
			t.Fatalf("%v", err)
		}
		view = s.View()
	}
}
