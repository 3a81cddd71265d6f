package volumecontroller

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func TestChange_keepsAHomeOnWhichATaskHasRunMeanwhile(t *testing.T) {
	s := storetest.New(t)
	before := s.View()
	container := &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: "data"}}}
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Task{
			Id: "job", NodeId: "n1", Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_COMPLETE},
			Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	end := change{name: "data", old: &localvolume.Record{State: localvolume.Placed, Node: localvolume.Node{ID: "n1"}}}
	if end.isCurrent(before, s.View()) {
		t.Error("the record would end, although the task may have written to the volume")
	}
}
