package containerspec_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/labelset"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/containerspec"
)

// One label that differs unexpectedly makes managers keep all labels, and the whole list entry, of each container.
func TestLabels_differBetweenReplicasOnlyWhereManagersExpectIt(t *testing.T) {
	first := containerspec.Labels(&swarmv1.Task{Id: "t1", ServiceId: "web", NodeId: "n1", Slot: 1})
	second := containerspec.Labels(&swarmv1.Task{Id: "t2", ServiceId: "web", NodeId: "n2", Slot: 2})
	for key, value := range first {
		if differs := value != second[key]; differs != labelset.DiffersInReplicas(key) {
			t.Errorf("the label %s has the values %q and %q, which package labelset does not expect", key, value, second[key])
		}
	}
}
