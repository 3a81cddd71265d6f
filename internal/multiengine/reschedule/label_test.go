package reschedule_test

import (
	"testing"

	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

// The environment variable and the label have the same effect. The labels are in the formats
// that users and standalone Swarm write.
func TestReschedule_isRequestedByEnvironmentOrLabel(t *testing.T) {
	cfg := clustertest.Rescheduling()
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	c := enginetest.Cluster(t, cfg, engines...)
	for name, wish := range map[string]string{
		"by-env":   `"Env":["reschedule:on-node-failure","constraint:node==~n1"]`,
		"by-label": `"Labels":{"com.docker.swarm.reschedule-policies":"[\"on-node-failure\"]","com.docker.swarm.constraints":"[\"node==~n1\"]"}`,
		"not":      `"Labels":{"com.docker.swarm.constraints":"[\"node==~n1\"]"}`,
		"off":      `"Labels":{"com.docker.swarm.reschedule-policies":"[\"off\"]","com.docker.swarm.constraints":"[\"node==~n1\"]"}`,
	} {
		if _, err := clustertest.Create(t.Context(), c, name, `{"Image":"busybox",`+wish+`}`); err != nil {
			t.Fatal(err)
		}
		if on := clustertest.NodeOf(t, c, name); on != "n1" {
			t.Fatalf("%s is on %s", name, on)
		}
	}
	clustertest.WaitRecorded(t, cfg, 2)
	engines[0].Down()
	enginetest.Eventually(t, "both are on n2", func() bool {
		return clustertest.Named(engines[1], "by-env") != nil && clustertest.Named(engines[1], "by-label") != nil
	})
	if clustertest.Named(engines[1], "not") != nil || clustertest.Named(engines[1], "off") != nil {
		t.Error("a container without the policy was moved")
	}
}
