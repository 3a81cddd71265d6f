package control_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func task(id string, service *swarmv1.Service, slot uint64, node string, state, desired swarmv1.TaskState) *swarmv1.Task {
	return &swarmv1.Task{
		Id: id, ServiceId: service.GetId(), ServiceAnnotations: service.GetSpec().GetAnnotations(), Slot: slot, NodeId: node,
		Spec: service.GetSpec().GetTask(), SpecVersion: service.GetSpecVersion(), JobIteration: service.GetJobStatus().GetJobIteration(),
		Status: &swarmv1.TaskStatus{State: state}, DesiredState: desired,
	}
}

const (
	running  = swarmv1.TaskState_RUNNING
	complete = swarmv1.TaskState_COMPLETE
	shutdown = swarmv1.TaskState_SHUTDOWN
)

func TestListTasks_filters(t *testing.T) {
	s := newSwarm(t)
	web := s.service(t, webSpec("web", func(spec *swarmv1.ServiceSpec) { spec.Annotations.Labels = map[string]string{"stack": "a"} }))
	api := s.service(t, webSpec("api", func(spec *swarmv1.ServiceSpec) { spec.Mode = &swarmv1.ServiceSpec_Global{} }))
	stale := task("a3", api, 0, "n1", running, shutdown)
	stale.Spec, stale.SpecVersion = container(&swarmv1.ContainerSpec{Image: "old"}), &swarmv1.Version{Index: 1}
	s.add(t, task("w1", web, 1, "n1", running, running), task("w2", web, 2, "n2", running, running), stale,
		&swarmv1.Task{Id: "left", ServiceId: "gone", Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Attachment{}}})

	for _, c := range []struct {
		name    string
		filters *swarmv1.ListTasksRequest_Filters
		want    []string
	}{
		{"none", nil, []string{"a3", "left", "w1", "w2"}},
		{"service", &swarmv1.ListTasksRequest_Filters{ServiceIds: []string{web.GetId()}}, []string{"w1", "w2"}},
		{"node", &swarmv1.ListTasksRequest_Filters{NodeIds: []string{"n1"}}, []string{"a3", "w1"}},
		{"service and node", &swarmv1.ListTasksRequest_Filters{NodeIds: []string{"n1"}, ServiceIds: []string{web.GetId()}}, []string{"w1"}},
		{"desired state", &swarmv1.ListTasksRequest_Filters{DesiredStates: []swarmv1.TaskState{shutdown}}, []string{"a3"}},
		{"label of the service", &swarmv1.ListTasksRequest_Filters{Labels: map[string]string{"stack": ""}}, []string{"w1", "w2"}},
		{"beginning of a slot's name", &swarmv1.ListTasksRequest_Filters{NamePrefixes: []string{"web.2"}}, []string{"w2"}},
		{"name of a task on its node", &swarmv1.ListTasksRequest_Filters{Names: []string{"api.n1.a3"}}, []string{"a3"}},
		{"beginning of the ID", &swarmv1.ListTasksRequest_Filters{IdPrefixes: []string{"w"}}, []string{"w1", "w2"}},
		{"runtime", &swarmv1.ListTasksRequest_Filters{Runtimes: []string{"attachment"}}, []string{"left"}},
		{"up to date", &swarmv1.ListTasksRequest_Filters{UpToDate: true}, []string{"w1", "w2"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var got []string
			for _, task := range must[*swarmv1.ListTasksResponse](t)(s.ListTasks(t.Context(), &swarmv1.ListTasksRequest{Filters: c.filters})).GetTasks() {
				got = append(got, task.GetId())
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

func TestRemoveTask_waitsForItsContainer(t *testing.T) {
	s := newSwarm(t)
	web := s.service(t, webSpec("web"))
	attached := task("attached", web, 0, "n1", running, running)
	attached.Spec = &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Attachment{Attachment: &swarmv1.NetworkAttachmentSpec{}}}
	s.add(t, attached, task("runs", web, 1, "n1", running, running), task("ended", web, 2, "n1", complete, shutdown))
	remove := func(id string) error {
		_, err := s.RemoveTask(t.Context(), &swarmv1.RemoveTaskRequest{TaskId: id})
		return err
	}
	for _, id := range []string{"runs", "runs", "ended", "attached"} {
		if err := remove(id); err != nil {
			t.Error(err)
		}
	}
	if got := must[*swarmv1.GetTaskResponse](t)(s.GetTask(t.Context(), &swarmv1.GetTaskRequest{TaskId: "runs"})).GetTask(); got.GetDesiredState() != swarmv1.TaskState_REMOVE {
		t.Errorf("got %v", got)
	}
	wantError(t, remove("ended"), codes.NotFound, "task ended not found")
	wantError(t, remove("attached"), codes.NotFound, "task attached not found")
}

func TestServiceStatuses_countTasks(t *testing.T) {
	s := newSwarm(t)
	global := func(spec *swarmv1.ServiceSpec) { spec.Mode = &swarmv1.ServiceSpec_Global{} }
	job := func(spec *swarmv1.ServiceSpec) {
		spec.Mode = &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{MaxConcurrent: 2, TotalCompletions: 5}}
	}
	globalJob := func(spec *swarmv1.ServiceSpec) { spec.Mode = &swarmv1.ServiceSpec_GlobalJob{} }
	web, each := s.service(t, webSpec("web")), s.service(t, webSpec("each", global))
	batch, sweep := s.service(t, webSpec("batch", job)), s.service(t, webSpec("sweep", globalJob))
	before := task("b0", batch, 0, "n1", complete, complete)
	before.JobIteration = &swarmv1.Version{Index: 7}
	successor := task("e4", each, 0, "n1", swarmv1.TaskState_PREPARING, swarmv1.TaskState_READY)
	extension.SetNotes(successor, extension.TaskNotes{Succeeds: "e1"})
	s.add(t,
		successor,
		&swarmv1.Node{Id: "lost", Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_DOWN}}, task("e3", each, 0, "lost", running, running),
		task("w1", web, 1, "n1", running, running), task("w2", web, 2, "lost", running, shutdown), task("w3", web, 2, "n1", swarmv1.TaskState_STARTING, running),
		task("e1", each, 0, "n1", running, running), task("e2", each, 0, "n2", swarmv1.TaskState_PENDING, running),
		before, task("b1", batch, 0, "n1", complete, complete), task("b2", batch, 1, "n1", running, complete),
		task("s1", sweep, 0, "n1", complete, complete), task("s2", sweep, 0, "n2", running, complete),
	)
	ids := []string{web.GetId(), each.GetId(), batch.GetId(), sweep.GetId(), "nope"}
	want := [][3]uint64{{3, 1, 0}, {3, 1, 0}, {2, 1, 1}, {1, 1, 1}, {}} // desired, running, completed
	got := must[*swarmv1.ListServiceStatusesResponse](t)(s.ListServiceStatuses(t.Context(), &swarmv1.ListServiceStatusesRequest{Services: ids})).GetStatuses()
	for i, g := range got {
		if g.GetServiceId() != ids[i] || [3]uint64{g.GetDesiredTasks(), g.GetRunningTasks(), g.GetCompletedTasks()} != want[i] {
			t.Errorf("%d: got %v, want %v", i, g, want[i])
		}
	}
	request := &swarmv1.ListServicesRequest{WithStatuses: true}
	listed := must[*swarmv1.ListServicesResponse](t)(s.ListServices(t.Context(), request)).GetStatuses()
	for _, g := range got[:4] {
		if !slices.ContainsFunc(listed, func(l *swarmv1.ListServiceStatusesResponse_ServiceStatus) bool {
			return proto.Equal(l, g)
		}) {
			t.Errorf("the list of services has the statuses %v, want %v among them", listed, g)
		}
	}
}

func TestListTasks_hasNoUpToDateTaskOnANodeThatAGlobalServiceHasLeft(t *testing.T) {
	s := newSwarm(t)
	web := s.service(t, webSpec("web", func(spec *swarmv1.ServiceSpec) {
		spec.Mode = &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}
		spec.Task.Placement = &swarmv1.Placement{Constraints: []string{"node.id!=b"}}
	}))
	s.add(t, &swarmv1.Node{Id: "a"}, &swarmv1.Node{Id: "b"},
		task("stays", web, 0, "a", complete, shutdown), task("left", web, 0, "b", complete, shutdown))
	request := &swarmv1.ListTasksRequest{Filters: &swarmv1.ListTasksRequest_Filters{UpToDate: true}}
	got := must[*swarmv1.ListTasksResponse](t)(s.ListTasks(t.Context(), request)).GetTasks()
	if len(got) != 1 || got[0].GetId() != "stays" {
		t.Errorf("got %v, want only the task on node a", got)
	}
}

func TestListTasks_tellsTasksOfOneVersionApartByTheirPorts(t *testing.T) {
	s := newSwarm(t)
	web := s.service(t, webSpec("web"))
	for _, id := range []string{"a", "b"} {
		one := tasks.New(nil, web, 1, "n1", time.Now())
		one.Id, one.Status.State = id, swarmv1.TaskState_RUNNING
		if id == "a" {
			one.Endpoint = &swarmv1.Endpoint{Ports: []*swarmv1.PortConfig{{TargetPort: 80}}}
		}
		s.add(t, one)
	}
	request := &swarmv1.ListTasksRequest{Filters: &swarmv1.ListTasksRequest_Filters{UpToDate: true}}
	got := must[*swarmv1.ListTasksResponse](t)(s.ListTasks(t.Context(), request)).GetTasks()
	if len(got) != 1 || got[0].GetId() != "b" {
		t.Errorf("got %v, want only the task without a port", got)
	}
}
