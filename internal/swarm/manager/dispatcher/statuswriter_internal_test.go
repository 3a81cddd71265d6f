package dispatcher

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

func TestApplyStatus_deletesTasksToBeRemovedWhenTheyHaveEnded(t *testing.T) {
	s := storetest.New(t)
	if err := s.Update(t.Context(), func(tx *store.Tx) error {
		for id, desired := range map[string]swarmv1.TaskState{"removed": swarmv1.TaskState_REMOVE, "stopped": swarmv1.TaskState_SHUTDOWN} {
			status := &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING}
			if err := tx.Create(&swarmv1.Task{Id: id, NodeId: "n", Status: status, DesiredState: desired}); err != nil {
				return err
			}
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	for range 2 { // a report may be repeated
		if err := s.Update(t.Context(), func(tx *store.Tx) error {
			for _, id := range []string{"removed", "stopped"} {
				if err := applyStatus(tx, id, &swarmv1.TaskStatus{State: swarmv1.TaskState_SHUTDOWN}); err != nil {
					return err
				}
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	v := s.View()
	if v.Tasks.Get("removed") != nil {
		t.Error("a task with the desired state REMOVE is still stored after its end")
	}
	if state := v.Tasks.Get("stopped").GetStatus().GetState(); state != swarmv1.TaskState_SHUTDOWN {
		t.Errorf("the stopped task is %s, want SHUTDOWN", state)
	}
}
