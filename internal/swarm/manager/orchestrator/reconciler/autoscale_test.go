package reconciler

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestUpdate_rollsBackWithTheReplicasOfTheAutoscaler(t *testing.T) {
	spec := updating(1, &swarmv1.UpdateConfig{Parallelism: 1, FailureAction: swarmv1.UpdateConfig_ROLLBACK})
	spec.Annotations = &swarmv1.Annotations{Labels: map[string]string{skeplabel.Autoscale: "1-5 cpu=50%"}}
	w := newSwarm(t, spec, "a")
	w.work()
	w.updateSpec(newImage)
	w.settle()
	w.service.Spec = skeplabel.WithReplicas(w.service.GetSpec(), 3)
	w.report(w.of(1), stateRejected).NodeId = "a"
	w.settle()
	if got := w.service.GetSpec(); got.GetTask() != spec.GetTask() || got.GetReplicated().GetReplicas() != 3 {
		t.Errorf("got %v, want the first spec with 3 replicas", got)
	}
}
