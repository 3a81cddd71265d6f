package dispatcher

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

func TestSameAssignment_comparesAllFieldsOfATask(t *testing.T) {
	a := &swarmv1.Task{
		DesiredState: swarmv1.TaskState_RUNNING, Networks: []*swarmv1.NetworkAttachment{{}}, Volumes: []*swarmv1.VolumeAttachment{{}},
		AssignedGenericResources: []*swarmv1.GenericResource{{}},
	}
	fill(a.ProtoReflect(), 1)
	fields := a.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		b := store.Copy(a)
		if !sameAssignment(a, b) {
			t.Fatal("sameAssignment is false for an unchanged copy")
		}
		if !b.ProtoReflect().Has(f) {
			t.Fatalf("the field %s is not set by this test", f.Name())
		}
		b.ProtoReflect().Clear(f)
		switch f.Name() {
		case "id", "node_id", "meta", "status": // constant over all versions, or set by the node
		default:
			if sameAssignment(a, b) {
				t.Errorf("sameAssignment ignores a change of the field %s", f.Name())
			}
		}
	}
}
