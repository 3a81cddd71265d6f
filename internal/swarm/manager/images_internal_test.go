package manager

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// A compromised node must not get images of other nodes.
func TestBring_isForTheNodesOwnTasks(t *testing.T) {
	s := storetest.New(t)
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Task{
			Id: "task", NodeId: "mine", DesiredState: swarmv1.TaskState_RUNNING, Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_PREPARING},
			Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "web:1"}}},
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	i := &images{store: s, copyImage: func(_ context.Context, node, image string, _ []string) (*skepv1.BringResponse, error) {
		return &skepv1.BringResponse{ImageId: node + " " + image}, nil
	}}
	for _, c := range []struct {
		caller, task string
		code         codes.Code
	}{{"mine", "task", codes.OK}, {"other", "task", codes.PermissionDenied}, {"mine", "none", codes.PermissionDenied}, {"", "none", codes.PermissionDenied}} {
		got, err := i.Bring(rpc.WithCaller(t.Context(), rpc.Caller{NodeID: c.caller}), &skepv1.BringRequest{TaskId: c.task})
		if status.Code(err) != c.code || err == nil && got.GetImageId() != "mine web:1" {
			t.Errorf("Bring by node %q for task %q: got %v, %v", c.caller, c.task, got, err)
		}
	}
}
