package manager

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// awaitingService is a service that awaits its image, with the tasks "a" and "b" on the node "n1". The task "old"
// has another tag.
type awaitingService struct {
	*images
	t        *testing.T
	registry string // the digest that the tag has; "" if managers cannot reach the registry
	asked    int
}

func newAwaitingService(t *testing.T) *awaitingService {
	t.Helper()
	awaiting := func(image string) *swarmv1.TaskSpec {
		spec := &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: image}}}
		return extension.WithImageRecord(spec, &swarmv1.ResolvedImage{})
	}
	task := func(id, image string, version uint64) store.Object {
		return &swarmv1.Task{
			Id: id, ServiceId: "web", NodeId: "n1", Spec: awaiting(image), SpecVersion: &swarmv1.Version{Index: version},
			DesiredState: swarmv1.TaskState_RUNNING, Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_PREPARING},
		}
	}
	service := &swarmv1.Service{
		Id: "web", SpecVersion: &swarmv1.Version{Index: 2},
		Spec: &swarmv1.ServiceSpec{Annotations: &swarmv1.Annotations{Name: "web"}, Task: awaiting("web:2")},
	}
	s := &awaitingService{t: t}
	s.images = &images{store: storetest.New(t), log: slog.New(slog.DiscardHandler), resolve: s.lookUp}
	err := s.store.Update(t.Context(), func(tx *store.Tx) error {
		return errors.Join(tx.Create(service),
			tx.Create(task("a", "web:2", 2)), tx.Create(task("b", "web:2", 2)), tx.Create(task("old", "web:1", 1)))
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *awaitingService) lookUp(_ context.Context, _ *swarmv1.ServiceSpec, ask bool) (*swarmv1.ResolvedImage, error) {
	if !ask {
		return nil, nil
	}
	s.asked++
	if s.registry == "" {
		return nil, errors.New("no route to host")
	}
	return &swarmv1.ResolvedImage{Digest: s.registry}, nil
}

func (s *awaitingService) wantDigest(taskID string, pulled bool, want string) {
	s.t.Helper()
	ctx := rpc.WithCaller(s.t.Context(), rpc.Caller{NodeID: "n1"})
	got, err := s.Resolve(ctx, &skepv1.ResolveRequest{TaskId: taskID, Pulled: pulled})
	if err != nil || got.GetDigest() != want {
		s.t.Errorf("task %s gets %q, %v; want %q", taskID, got.GetDigest(), err, want)
	}
}

func TestResolve_givesAllTasksTheFirstImage(t *testing.T) {
	s := newAwaitingService(t)
	s.registry = "d1"
	s.wantDigest("old", true, "")
	s.wantDigest("a", false, "")
	s.wantDigest("a", true, "d1")
	s.registry = "d2"
	s.wantDigest("b", true, "d1")
	s.wantDigest("a", true, "d1")
	s.wantDigest("old", true, "")

	view := s.store.View()
	service := swarmv1.Shallow(view.Services.Get("web"))
	if service.GetSpecVersion().GetIndex() != 2 || service.GetPreviousSpec() != nil {
		t.Errorf("the service was updated: %v", service)
	}
	service.SpecVersion = &swarmv1.Version{Index: 3} // as after scaling
	if !tasks.UpToDate(service, view.Tasks.Get("a")) || !tasks.UpToDate(service, view.Tasks.Get("b")) {
		t.Error("scaling would replace tasks that have the service's image")
	}
}

func TestResolve_leavesTasksThatRunALocalImage(t *testing.T) {
	s := newAwaitingService(t)
	s.registry = "d1"
	s.wantDigest("a", true, "d1")
	service, running := store.Copy(s.store.View().Services.Get("web")), store.Copy(s.store.View().Tasks.Get("b"))
	service.SpecVersion = &swarmv1.Version{Index: 3} // as after scaling
	running.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING}
	if !tasks.UpToDate(service, running) {
		t.Error("scaling would replace the task")
	}
}

func TestResolve_asksOnceIfOnlyNodesReachTheRegistry(t *testing.T) {
	s := newAwaitingService(t)
	s.wantDigest("a", true, "")
	s.wantDigest("b", true, "")
	if s.asked != 1 {
		t.Errorf("the registry was asked %d times, want 1", s.asked)
	}
}

func TestResolve_isForTheNodesOwnTasks(t *testing.T) {
	s := newAwaitingService(t)
	ctx := rpc.WithCaller(t.Context(), rpc.Caller{NodeID: "n2"})
	_, err := s.Resolve(ctx, &skepv1.ResolveRequest{TaskId: "a", Pulled: true})
	if status.Code(err) != codes.PermissionDenied || s.asked > 0 {
		t.Errorf("got the error %v after %d lookups", err, s.asked)
	}
}
