package info_test

import (
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestStats_countEnginesAndContainersByState(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	if s := c.Reporter.Stats(); s.Engines["Healthy"] != 2 || s.Engines["Unhealthy"] != 0 || s.Containers["running"] != 0 {
		t.Errorf("%+v", s)
	}
	for range 3 {
		engines[0].AddContainer(enginetest.Container{Image: "x"})
	}
	enginetest.Eventually(t, "containers are counted", func() bool {
		s := c.Reporter.Stats()
		return s.Containers["running"]+s.Containers["paused"]+s.Containers["stopped"] == 3
	})
	if s := c.Reporter.Stats(); s.Reservations != 0 || s.EventListeners != 0 || s.EventsQueued != 0 {
		t.Errorf("%+v", s)
	}
}
