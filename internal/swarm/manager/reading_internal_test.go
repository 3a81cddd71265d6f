package manager

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/readapi"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestReading_servesOnlyNodesWithAReadingTaskAndHidesEnvironments(t *testing.T) {
	p := foundPair(t)
	const hidden = "hunter2"
	spec := func(label string) *swarmv1.TaskSpec {
		return &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{
			Image: "proxy", Labels: map[string]string{skeplabel.Socket: label},
			Env: []string{"PASSWORD=" + hidden}, Args: []string{hidden},
			PullOptions: &swarmv1.ContainerSpec_PullOptions{RegistryAuth: hidden},
		}}}
	}
	update := func(change func(*store.Tx) error) {
		t.Helper()
		if err := p.leader.store.Update(t.Context(), change); err != nil {
			t.Fatal(err)
		}
	}
	// Calls to the follower are forwarded.
	reader := skepv1.NewReadingClient(p.follower.dial(p.node("reader", workerRole)))
	other := skepv1.NewReadingClient(p.follower.dial(p.node("other", workerRole)))
	for node, label := range map[string]string{"reader": skeplabel.SocketRead, "other": skeplabel.SocketEngine} {
		update(func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Task{
				Id: node, NodeId: node, Spec: spec(label), DesiredState: swarmv1.TaskState_RUNNING,
				Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING},
			})
		})
	}
	check := func(answer proto.Message, err error, want string) {
		t.Helper()
		data, _ := proto.Marshal(answer)
		text := string(data)
		leaks := strings.Contains(text, hidden) || strings.Contains(text, "SWMTKN")
		if err != nil || !strings.Contains(text, want) || leaks {
			t.Errorf("got %v, %v; want %q and nothing hidden", answer, err, want)
		}
	}
	wantCode := func(err error, want codes.Code) {
		t.Helper()
		if status.Code(err) != want {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	watch := func(ctx context.Context, c skepv1.ReadingClient) (skepv1.Reading_WatchClient, error) {
		stream, err := c.Watch(ctx, &swarmv1.WatchRequest{})
		if err == nil {
			_, err = stream.Recv()
		}
		return stream, err
	}

	tasks, err := reader.ListTasks(p.ctx(), &swarmv1.ListTasksRequest{})
	check(tasks, err, "proxy")
	clusters, err := reader.ListClusters(p.ctx(), &swarmv1.ListClustersRequest{})
	check(clusters, err, "default")
	_, err = other.ListTasks(p.ctx(), &swarmv1.ListTasksRequest{})
	wantCode(err, codes.PermissionDenied)
	_, err = watch(p.ctx(), other)
	wantCode(err, codes.PermissionDenied)

	var stream skepv1.Reading_WatchClient
	for range readapi.MaxCalls {
		if stream, err = watch(p.ctx(), reader); err != nil {
			t.Fatal(err)
		}
	}
	_, err = reader.ListNodes(p.ctx(), &swarmv1.ListNodesRequest{})
	wantCode(err, codes.ResourceExhausted)

	update(func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Service{Id: "web", Spec: &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: "web"}, Task: spec(""),
			Mode: &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{}},
		}})
	})
	for err = nil; err == nil; {
		var message *swarmv1.WatchMessage
		if message, err = stream.Recv(); strings.Contains(message.String(), "proxy") {
			check(message, err, "web")
			break
		}
	}
	wantCode(err, codes.OK)

	// The node does not report the end of its task.
	update(func(tx *store.Tx) error {
		task := store.Copy(tx.Tasks.Get("reader"))
		task.DesiredState = swarmv1.TaskState_SHUTDOWN
		return tx.Update(task)
	})
	for err == nil {
		_, err = stream.Recv()
	}
	wantCode(err, codes.PermissionDenied)
	_, err = reader.ListTasks(p.ctx(), &swarmv1.ListTasksRequest{})
	wantCode(err, codes.PermissionDenied)
}
