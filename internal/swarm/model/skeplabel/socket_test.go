package skeplabel_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestWantsClusterSocket_needsTheLabelAndTheMount(t *testing.T) {
	for _, tc := range []struct {
		label, source string
		wants, warns  bool
	}{
		{"cluster", "/var/run/docker.sock", true, false},
		{"cluster", "/run/docker.sock", true, false},
		{"cluster", "/run/other.sock", false, true},
		{"engine", "/run/docker.sock", false, false},
	} {
		container := &swarmv1.ContainerSpec{
			Labels: map[string]string{skeplabel.Socket: tc.label},
			Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_BIND, Source: tc.source}},
		}
		task := &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}}
		warnings := skeplabel.ServiceWarnings(&swarmv1.ServiceSpec{Task: task})
		if got := skeplabel.WantsClusterSocket(task); got != tc.wants || (len(warnings) > 0) != tc.warns {
			t.Errorf("%+v: got %t, and the warnings %q", tc, got, warnings)
		}
		if got := skeplabel.WantsEngineSocket(container.Labels); got != (tc.label == "engine") {
			t.Errorf("%+v: wants the engine's socket: %t", tc, got)
		}
	}
}
