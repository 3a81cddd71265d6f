package swarmapi_test

import (
	"math"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestTasks_areListedAsTheyAreInspected(t *testing.T) {
	d := openWithSwarm(t)
	id := d.create(web)
	on := func(address ...string) *swarmv1.NetworkAttachment {
		return &swarmv1.NetworkAttachment{Network: &swarmv1.Network{Id: "ov1", Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{Name: "<ov1>"}}}, Addresses: address}
	}
	d.addTask("plain", id, nil)
	d.addTask("same", id, func(t *swarmv1.Task) { t.Networks = []*swarmv1.NetworkAttachment{on("10.0.1.3/24"), on()} })
	d.addTask("equal", id, func(t *swarmv1.Task) {
		t.Spec, t.Networks = proto.CloneOf(t.GetSpec()), []*swarmv1.NetworkAttachment{on("10.0.1.4/24", "fd00::4/64", "nonsense")}
	})
	d.addTask("other", id, func(t *swarmv1.Task) {
		t.Spec = &swarmv1.TaskSpec{Runtime: t.GetSpec().GetRuntime(), ForceUpdate: 7} // a different spec with the same version
		t.Networks = []*swarmv1.NetworkAttachment{{Network: &swarmv1.Network{Id: "ov1"}}}
		t.JobIteration, t.Volumes = &swarmv1.Version{Index: 3}, []*swarmv1.VolumeAttachment{{Id: "v"}}
	})
	all := ask[[]map[string]any](d, "GET", "/tasks", "", 200)
	if len(all) != 4 {
		t.Errorf("got %d tasks", len(all))
	}
	for _, listed := range all {
		if diff := cmp.Diff(ask[map[string]any](d, "GET", "/tasks/"+listed["ID"].(string), "", 200), listed); diff != "" {
			t.Errorf("%s (-inspected +listed):\n%s", listed["ID"], diff)
		}
	}
}

// Timestamps in a task's status come from nodes and may be invalid.
func TestTasks_areListedDespiteInvalidTimestamp(t *testing.T) {
	d := openWithSwarm(t)
	id := d.create(web)
	d.addTask("good", id, nil)
	d.addTask("odd", id, func(t *swarmv1.Task) { t.Status.Timestamp = &timestamppb.Timestamp{Seconds: math.MaxInt64} })
	if got := ask[[]map[string]any](d, "GET", "/tasks", "", 200); len(got) != 2 {
		t.Errorf("got %d tasks", len(got))
	}
}
