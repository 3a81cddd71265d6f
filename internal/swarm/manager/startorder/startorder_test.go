package startorder_test

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// service returns a service that starts after others; stack may be empty.
func service(stack, name, after string) *swarmv1.Service {
	labels := map[string]string{}
	if stack != "" {
		labels["com.docker.stack.namespace"], name = stack, stack+"_"+name
	}
	if after != "" {
		labels[skeplabel.After] = after
	}
	return &swarmv1.Service{Id: "id-" + name, Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: name, Labels: labels},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 2}},
	}}
}

func job(name string, completions uint64) *swarmv1.Service {
	s := service("", name, "")
	s.Spec.Mode = &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{TotalCompletions: completions}}
	s.Spec.Task = &swarmv1.TaskSpec{Restart: &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE}}
	s.JobStatus = &swarmv1.JobStatus{JobIteration: &swarmv1.Version{Index: 1}}
	return s
}

func task(id, service string, state swarmv1.TaskState, message string) *swarmv1.Task {
	return &swarmv1.Task{Id: id, ServiceId: "id-" + service, Status: &swarmv1.TaskStatus{State: state, Message: message}, DesiredState: swarmv1.TaskState_RUNNING}
}

func ofRun(index uint64, t *swarmv1.Task) *swarmv1.Task {
	t.JobIteration = &swarmv1.Version{Index: index}
	return t
}

func view(t *testing.T, objects ...store.Object) *store.View {
	t.Helper()
	s := storetest.New(t)
	if err := s.Update(t.Context(), func(tx *store.Tx) error {
		for _, o := range objects {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return s.View()
}

func TestReason(t *testing.T) {
	const running, starting, complete = swarmv1.TaskState_RUNNING, swarmv1.TaskState_STARTING, swarmv1.TaskState_COMPLETE
	db := func() store.Object { return service("", "db", "") }
	lost := ofRun(1, task("1", "db", running, ""))
	lost.DesiredState = swarmv1.TaskState_SHUTDOWN
	for name, test := range map[string]struct {
		there []store.Object
		want  string
	}{
		"no such service":    {nil, "waits for service db, which does not exist"},
		"no task":            {[]store.Object{db()}, "waits for service db, which has no healthy task"},
		"a task that starts": {[]store.Object{db(), task("1", "db", starting, "")}, "waits for service db, which has no healthy task"},
		"a closed port":      {[]store.Object{db(), task("1", "db", running, extension.Awaited.Message())}, "waits for service db, which has no healthy task"},
		"one task of two":    {[]store.Object{db(), task("1", "db", running, extension.Ready.Message())}, ""},
		"a job that runs":    {[]store.Object{job("db", 2), ofRun(1, task("1", "db", complete, "")), ofRun(1, task("2", "db", running, ""))}, "waits for job db to complete"},
		"a job that has failed": {
			[]store.Object{job("db", 1), ofRun(1, task("1", "db", swarmv1.TaskState_FAILED, ""))},
			"waits for job db to complete, but its last run has failed",
		},
		"a job that was lost with its node": {
			[]store.Object{job("db", 1), lost}, "waits for job db to complete, but its last run has failed",
		},
		"the run before": {[]store.Object{job("db", 1), ofRun(0, task("1", "db", complete, ""))}, "waits for job db to complete"},
		"a complete job": {[]store.Object{job("db", 2), ofRun(1, task("1", "db", complete, "")), ofRun(1, task("2", "db", complete, ""))}, ""},
	} {
		if got := startorder.Reason(view(t, test.there...), service("", "web", "db")).Text; got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
	successor := task("2", "db", swarmv1.TaskState_PREPARING, "")
	successor.DesiredState = swarmv1.TaskState_READY
	extension.SetNotes(successor, extension.TaskNotes{Succeeds: "1"})
	updating := view(t, db(), task("1", "db", running, extension.Ready.Message()), successor)
	if got := startorder.Reason(updating, service("", "web", "db")).Text; got == "" {
		t.Error("a task that is about to be stopped counts as healthy")
	}
	// The service of the same stack comes before that of the swarm.
	v := view(t, service("", "db", ""), service("shop", "db", ""), task("1", "db", running, ""))
	if got := startorder.Reason(v, service("shop", "web", "db")).Text; got != "waits for service shop_db, which has no healthy task" {
		t.Errorf("in a stack: got %q", got)
	}
}

func TestCheck(t *testing.T) {
	for name, test := range map[string]struct {
		there []store.Object
		added *swarmv1.Service
		want  string
	}{
		"none":      {[]store.Object{service("", "db", ""), service("", "cache", "db")}, service("", "web", "db, cache"), ""},
		"itself":    {nil, service("", "web", "web"), "web after web"},
		"two":       {[]store.Object{service("", "db", "web")}, service("", "web", "db"), "web after db after web"},
		"a stack":   {[]store.Object{service("s", "db", "cache"), service("s", "cache", "web")}, service("s", "web", "db"), "s_web after db after cache after web"},
		"an update": {[]store.Object{service("", "web", ""), service("", "db", "web")}, service("", "web", "db"), "web after db after web"},
		"others":    {[]store.Object{service("", "a", "b"), service("", "b", "a")}, service("", "web", "a"), ""},
	} {
		want := ""
		if test.want != "" {
			want = "label skep.after: the services would wait for each other: " + test.want
		}
		got := ""
		if err := startorder.Check(view(t, test.there...), test.added); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func all(*swarmv1.Task) bool { return true }

func TestReason_doesNotCountATaskOnANodeThatIsDown(t *testing.T) {
	lost := task("1", "db", swarmv1.TaskState_RUNNING, "")
	lost.NodeId = "a"
	node := &swarmv1.Node{Id: "a", Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_DOWN}}
	got := startorder.Reason(view(t, service("", "db", ""), lost, node), service("", "web", "db")).Text
	if want := "waits for service db, which has no healthy task"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestReason_needsAGlobalJobToSucceedOnEachNode(t *testing.T) {
	const complete, failed = swarmv1.TaskState_COMPLETE, swarmv1.TaskState_FAILED
	on := func(node string, state swarmv1.TaskState) store.Object {
		t := ofRun(1, task(node+state.String(), "db", state, ""))
		t.NodeId, t.DesiredState = node, swarmv1.TaskState_SHUTDOWN
		return t
	}
	const hasFailed = "waits for job db to complete, but its last run has failed"
	for name, c := range map[string]struct {
		there []store.Object
		want  string
	}{
		"a failure":       {[]store.Object{on("a", complete), on("b", failed)}, hasFailed},
		"a drain":         {[]store.Object{on("a", complete), on("b", swarmv1.TaskState_SHUTDOWN)}, hasFailed},
		"another attempt": {[]store.Object{on("a", complete), on("b", failed), on("b", complete)}, ""},
	} {
		prepare := job("db", 0)
		prepare.Spec.Mode = &swarmv1.ServiceSpec_GlobalJob{GlobalJob: &swarmv1.GlobalJob{}}
		if got := startorder.Reason(view(t, append(c.there, prepare)...), service("", "web", "db")).Text; got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestTaskReason_holdsAWaitingTaskOfARemovedService(t *testing.T) {
	waiting := task("1", "web", swarmv1.TaskState_PENDING, "")
	waiting.ServiceAnnotations = service("", "web", "db").GetSpec().GetAnnotations()
	if reason, _ := startorder.TaskReason(view(t), nil, waiting, second(0), nil); reason.Text == "" {
		t.Error("the task may start")
	}
}

func TestTaskReason_letsAReplicaRestartAfterItsMigrationWasRemoved(t *testing.T) {
	web := service("", "web", "migrate")
	crashed, next := task("1", "web", swarmv1.TaskState_FAILED, ""), task("2", "web", swarmv1.TaskState_NEW, "")
	confirmed := func(*swarmv1.Task) bool { return true }
	if got, _ := startorder.TaskReason(view(t, web, crashed, next), web, next, time.Now(), confirmed); got.Text != "" {
		t.Errorf("the replacement %s", got)
	}
}
