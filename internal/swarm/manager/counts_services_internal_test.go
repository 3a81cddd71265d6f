package manager

import (
	"reflect"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func create(t testing.TB, s *store.Store, objects ...store.Object) {
	t.Helper()
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		for _, o := range objects {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func testNode(id string, state swarmv1.NodeStatus_State) *swarmv1.Node {
	return &swarmv1.Node{Id: id, Spec: &swarmv1.NodeSpec{}, Description: &swarmv1.NodeDescription{Hostname: id}, Status: &swarmv1.NodeStatus{State: state}}
}

func replicated(name string, replicas uint64) *swarmv1.Service {
	return &swarmv1.Service{Id: name, Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: name},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: replicas}},
	}}
}

func service(name string, spec *swarmv1.ServiceSpec) *swarmv1.Service {
	spec.Annotations = &swarmv1.Annotations{Name: name}
	return &swarmv1.Service{Id: name, Spec: spec}
}

// testTask is a task of a service on node "up", created after the ones before it.
type testTask struct {
	slot    uint64
	node    string
	state   swarmv1.TaskState
	desired swarmv1.TaskState
	err     string
	age     time.Duration // since it got into its state
}

func TestCountServices(t *testing.T) {
	const (
		pending, running, complete = swarmv1.TaskState_PENDING, swarmv1.TaskState_RUNNING, swarmv1.TaskState_COMPLETE
		failed, rejected, shutdown = swarmv1.TaskState_FAILED, swarmv1.TaskState_REJECTED, swarmv1.TaskState_SHUTDOWN
	)
	replicas := func(n uint64) *swarmv1.ServiceSpec { return replicated("", n).GetSpec() }
	global := &swarmv1.ServiceSpec{Mode: &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}}
	job := &swarmv1.ServiceSpec{Mode: &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{MaxConcurrent: 2, TotalCompletions: 4}}}
	exit := "task: non-zero exit (1)"
	for _, c := range []struct {
		name  string
		spec  *swarmv1.ServiceSpec
		tasks []testTask
		want  ServiceCounts
	}{
		{name: "no tasks yet", spec: replicas(3), want: ServiceCounts{Desired: 3}},
		{
			name: "running and pending tasks", spec: replicas(2),
			tasks: []testTask{{slot: 1, state: running, desired: running}, {slot: 2, node: "none", state: pending, desired: running, err: "no suitable node"}},
			want:  ServiceCounts{Desired: 2, Running: 1, Pending: map[string]int{"no_node": 1}},
		},
		{
			name: "a task that is replaced after a recent failure", spec: replicas(1),
			tasks: []testTask{
				{slot: 1, state: failed, desired: shutdown, err: exit, age: time.Hour},
				{slot: 1, state: failed, desired: shutdown, err: exit, age: time.Minute},
				{slot: 1, state: swarmv1.TaskState_READY, desired: swarmv1.TaskState_READY},
			},
			want: ServiceCounts{Desired: 1, Pending: map[string]int{"waiting": 1}, Failed: map[string]int{"exit": 1}},
		},
		{
			name: "a failure long ago that was not replaced", spec: replicas(2),
			tasks: []testTask{{slot: 1, state: running, desired: running}, {slot: 2, state: failed, desired: shutdown, err: exit, age: time.Hour}},
			want:  ServiceCounts{Desired: 2, Running: 1, Failed: map[string]int{"exit": 1}},
		},
		{
			name: "a task that completed and is not restarted", spec: replicas(2),
			tasks: []testTask{{slot: 1, state: failed, desired: shutdown, age: time.Hour}, {slot: 1, state: complete, desired: shutdown}, {slot: 2, state: running, desired: running}},
			want:  ServiceCounts{Desired: 1, Running: 1},
		},
		{
			name: "an evicted task, which has not failed", spec: replicas(1),
			tasks: []testTask{{slot: 1, state: rejected, desired: shutdown, err: extension.MessageEvicted}, {slot: 1, state: running, desired: running}},
			want:  ServiceCounts{Desired: 1, Running: 1},
		},
		{
			name: "a replica whose node is down", spec: replicas(1),
			tasks: []testTask{{slot: 1, node: "down", state: running, desired: running}},
			want:  ServiceCounts{Desired: 1},
		},
		{
			name: "a global service with a node that is down", spec: global,
			tasks: []testTask{{state: running, desired: running}, {node: "down", state: running, desired: running}},
			want:  ServiceCounts{Desired: 1, Running: 1},
		},
		{
			name: "a global service that gave up on a node, and was on a drained one", spec: global,
			tasks: []testTask{{state: failed, desired: shutdown, err: exit, age: time.Hour}, {node: "drained", state: failed, desired: shutdown, age: time.Hour}},
			want:  ServiceCounts{Desired: 1, Failed: map[string]int{"exit": 1}},
		},
		{
			name: "a global service that no longer uses the node of a failure",
			spec: &swarmv1.ServiceSpec{Mode: global.GetMode(), Task: &swarmv1.TaskSpec{
				Placement: &swarmv1.Placement{Constraints: []string{"node.id!=up"}},
			}},
			tasks: []testTask{{state: failed, desired: shutdown, err: exit, age: time.Hour}},
		},
		{
			name: "a global service that is not restarted after a drain",
			spec: &swarmv1.ServiceSpec{Mode: global.GetMode(), Task: &swarmv1.TaskSpec{
				Restart: &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE},
			}},
			tasks: []testTask{{state: shutdown, desired: shutdown}},
			want:  ServiceCounts{Desired: 1},
		},
		{
			name: "a global service that gave up on a paused node", spec: global,
			tasks: []testTask{{node: "paused", state: failed, desired: shutdown, err: exit, age: time.Hour}},
			want:  ServiceCounts{Desired: 1, Failed: map[string]int{"exit": 1}},
		},
		{
			name: "a global job that is tried once, and was lost with its node",
			spec: &swarmv1.ServiceSpec{
				Mode: &swarmv1.ServiceSpec_GlobalJob{GlobalJob: &swarmv1.GlobalJob{}},
				Task: &swarmv1.TaskSpec{Restart: &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE}},
			},
			tasks: []testTask{{state: complete, desired: complete}, {node: "down", state: running, desired: shutdown}},
			want:  ServiceCounts{Desired: 1},
		},
		{
			name: "a job near its end", spec: job,
			tasks: []testTask{{slot: 0, state: complete, desired: complete}, {slot: 1, state: complete, desired: complete}, {slot: 2, state: complete, desired: complete}, {slot: 3, state: running, desired: complete}},
			want:  ServiceCounts{Desired: 1, Running: 1},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, now := storetest.New(t), time.Now()
			drained := testNode("drained", swarmv1.NodeStatus_READY)
			drained.Spec.Availability = swarmv1.NodeSpec_DRAIN
			paused := testNode("paused", swarmv1.NodeStatus_READY)
			paused.Spec.Availability = swarmv1.NodeSpec_PAUSE
			create(t, s, testNode("up", swarmv1.NodeStatus_READY), testNode("down", swarmv1.NodeStatus_DOWN), drained, paused)
			create(t, s, service("web", c.spec))
			for i, made := range c.tasks {
				status := &swarmv1.TaskStatus{State: made.state, Err: made.err, Message: made.err, Timestamp: timestamppb.New(now.Add(-made.age))}
				create(t, s, &swarmv1.Task{
					Id: string(rune('a' + i)), ServiceId: "web", Slot: made.slot, NodeId: nodeOr(made.node, "up"), DesiredState: made.desired, Status: status,
				})
			}
			c.want.Name = "web"
			if got := count(s.View(), now).EachService; len(got) != 1 || !reflect.DeepEqual(got[0], c.want) {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}

func TestCountServices_wantsTasksOfAScheduledJobOnlyWhenItIsDue(t *testing.T) {
	now := timestamppb.Now()
	ended := &swarmv1.JobStatus{LastExecution: now, EndedAt: now}
	for _, c := range []struct {
		name   string
		status *swarmv1.JobStatus
		state  swarmv1.TaskState // of the only task; NEW for none
		want   int
	}{
		{"before the first run", &swarmv1.JobStatus{}, swarmv1.TaskState_NEW, 0},
		{"in a run", &swarmv1.JobStatus{LastExecution: now}, swarmv1.TaskState_NEW, 1},
		{"after a run", ended, swarmv1.TaskState_COMPLETE, 0},
		{"after a failed run", ended, swarmv1.TaskState_FAILED, 1},
		{"after a run on a lost node", ended, swarmv1.TaskState_RUNNING, 1},
		{"after a run that a drain has stopped", ended, swarmv1.TaskState_SHUTDOWN, 1},
	} {
		mode := &swarmv1.ReplicatedJob{MaxConcurrent: 1, TotalCompletions: 1}
		job := service("job", &swarmv1.ServiceSpec{Mode: &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: mode}})
		job.Spec.Annotations.Labels, job.JobStatus = map[string]string{"skep.schedule": "@daily"}, c.status
		job.Spec.Task = &swarmv1.TaskSpec{Restart: &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE}}
		s := storetest.New(t)
		create(t, s, job)
		if c.state != swarmv1.TaskState_NEW {
			status := &swarmv1.TaskStatus{State: c.state}
			create(t, s, &swarmv1.Task{
				Id: "t", ServiceId: "job", DesiredState: swarmv1.TaskState_SHUTDOWN, Status: status,
			})
		}
		if got := count(s.View(), now.AsTime()).EachService[0].Desired; got != c.want {
			t.Errorf("%s: got %d desired tasks, want %d", c.name, got, c.want)
		}
	}
}

func nodeOr(node, other string) string {
	switch node {
	case "":
		return other
	case "none":
		return ""
	}
	return node
}

func TestUpdateState(t *testing.T) {
	at := func(second int64) *timestamppb.Timestamp { return &timestamppb.Timestamp{Seconds: second} }
	for _, c := range []struct {
		status *swarmv1.UpdateStatus
		state  string
		since  int64
	}{
		{&swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_UPDATING, StartedAt: at(10)}, "updating", 10},
		{&swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_PAUSED, StartedAt: at(10)}, "paused", 30},
		{&swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_COMPLETED, StartedAt: at(10), CompletedAt: at(20)}, "completed", 20},
		{&swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_ROLLBACK_STARTED}, "rollback_started", 30}, // requested by a user just now
		{&swarmv1.UpdateStatus{State: swarmv1.UpdateStatus_ROLLBACK_COMPLETED, CompletedAt: at(20)}, "rollback_completed", 20},
	} {
		state, since := updateState(&swarmv1.Service{UpdateStatus: c.status, Meta: &swarmv1.Meta{UpdatedAt: at(30)}})
		if state != c.state || since.Unix() != c.since {
			t.Errorf("%v: got %s since %d, want %s since %d", c.status, state, since.Unix(), c.state, c.since)
		}
	}
	if state, since := updateState(&swarmv1.Service{}); state != "" || !since.IsZero() {
		t.Errorf("without an update: got %q since %s", state, since)
	}
}

func TestManagerCounts_spare(t *testing.T) {
	for _, c := range []struct{ reachable, unreachable, want int }{{1, 0, 0}, {2, 0, 0}, {3, 0, 1}, {2, 1, 0}, {4, 0, 1}, {5, 0, 2}, {3, 2, 0}} {
		members := map[string]*swarmv1.ManagerStatus{}
		for i := range c.reachable + c.unreachable {
			status := &swarmv1.ManagerStatus{Reachability: swarmv1.RaftMemberStatus_UNREACHABLE}
			if i < c.reachable {
				status.Reachability = swarmv1.RaftMemberStatus_REACHABLE
			}
			members[string(rune('a'+i))] = status
		}
		if got := countManagers(members).Spare(); got != c.want {
			t.Errorf("%d of %d managers are reachable: %d can fail, want %d", c.reachable, c.reachable+c.unreachable, got, c.want)
		}
	}
}
