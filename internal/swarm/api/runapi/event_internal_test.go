package runapi

import (
	"cmp"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/oneoff"
)

func TestDescribe_saysIfTheCommandOfALostNodeMayHaveStarted(t *testing.T) {
	for state, want := range map[swarmv1.TaskState]string{
		swarmv1.TaskState_ASSIGNED: "has not started", swarmv1.TaskState_READY: "is unknown", swarmv1.TaskState_RUNNING: "is unknown",
	} {
		s := storetest.New(t)
		err := s.Update(t.Context(), func(tx *store.Tx) error {
			return cmp.Or(
				tx.Create(&swarmv1.Node{Id: "n", Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_DOWN}}),
				tx.Create(&swarmv1.Service{Id: "s", Spec: &swarmv1.ServiceSpec{Annotations: &swarmv1.Annotations{Name: "job"}}}),
				tx.Create(&swarmv1.Task{
					Id: "t", ServiceId: "s", NodeId: "n",
					DesiredState: swarmv1.TaskState_SHUTDOWN, Status: &swarmv1.TaskStatus{State: state},
				}))
		})
		if err != nil {
			t.Fatal(err)
		}
		got := describe(s.View(), "t")
		if got.ExitCode == nil || *got.ExitCode != oneoff.ExitFailure || !strings.Contains(got.Message, want) {
			t.Errorf("%s: got %+v, want %q", state, got, want)
		}
	}
}
