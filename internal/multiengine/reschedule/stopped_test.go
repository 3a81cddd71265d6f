package reschedule_test

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/container"

	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/reschedule"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestReschedule_aContainerThatWasStoppedAfterItsMoveStaysStopped(t *testing.T) {
	cfg := clustertest.Rescheduling()
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	engines[0].AddContainer(clustertest.Web("a"))
	c := enginetest.Cluster(t, cfg, engines...)
	clustertest.WaitRecorded(t, cfg, 1)
	engines[0].Down()
	enginetest.Eventually(t, "it runs on n2", func() bool { return clustertest.Runs(engines[1], "web-a") })

	engines[1].SetState("web-a", container.State{
		Status: container.StateExited, StartedAt: "2026-01-01T00:00:00Z", FinishedAt: "2026-01-01T00:01:00Z",
	})
	c.Refresh(t.Context(), c.ByAddress()[engines[1].Address()], clustertest.Named(engines[1], "web-a").ID)
	enginetest.Eventually(t, "the old one is marked", func() bool {
		records, err := cfg.RescheduleStore.Load()
		return err == nil && slices.ContainsFunc(records, func(r reschedule.ContainerRecord) bool { return r.Removed })
	})
	engines[0].Up()

	enginetest.Eventually(t, "the old one is retired", func() bool { return clustertest.Named(engines[0], "web-a") == nil })
	if clustertest.Named(engines[1], "web-a") == nil || clustertest.Runs(engines[1], "web-a") {
		t.Error("the new container is not there, or runs")
	}
}
