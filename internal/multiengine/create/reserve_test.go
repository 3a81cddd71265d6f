package create_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestCreate_concurrentCreatesDoNotOverfillEngines(t *testing.T) {
	const each, gib = 8, 1 << 30
	for round := range 3 {
		engines := make([]*enginetest.Engine, 3)
		for i := range engines {
			engines[i] = enginetest.Start(t, enginetest.Config{Name: fmt.Sprint("n", i), IP: fmt.Sprintf("10.0.%d.%d", round, i), Memory: each * gib})
		}
		clustertest.AddBusybox(engines...)
		c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
		var refused atomic.Int32
		clustertest.Concurrently(3*each+6, func(int) {
			if _, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox","HostConfig":{"Memory":1073741824}}`); err != nil {
				refused.Add(1)
				if !strings.Contains(err.Error(), "no resources available to schedule container") {
					t.Error(err)
				}
			}
		})
		for _, e := range engines {
			if n := len(e.Containers()); n != each {
				t.Errorf("%d containers on %s, which has room for %d", n, e.Name(), each)
			}
		}
		if refused.Load() != 6 {
			t.Errorf("%d were refused", refused.Load())
		}
	}
}

func TestCreate_concurrentCreatesAreSpread(t *testing.T) {
	engines := enginetest.StartMany(t, 4)
	clustertest.AddBusybox(engines...)
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	clustertest.Concurrently(42, func(i int) {
		if _, err := clustertest.Create(t.Context(), c, fmt.Sprint("c", i), `{"Image":"busybox"}`); err != nil {
			t.Error(err)
		}
	})
	least, most := 42, 0
	for _, e := range engines {
		n := len(e.Containers())
		least, most = min(least, n), max(most, n)
	}
	if most-least > 1 {
		t.Errorf("between %d and %d on an engine", least, most)
	}
}

// The container's resources are reserved until its engine lists it, even if that takes the
// engine long.
func TestCreate_reservesUntilTheEngineListsTheContainer(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1", Memory: 2 << 30})
	clustertest.AddBusybox(e)
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), e)
	const body = `{"Image":"busybox","HostConfig":{"Memory":1610612736}}`
	e.Fail("GET", "/containers/json", http.StatusInternalServerError, "busy")
	if _, err := clustertest.Create(t.Context(), c, "first", body); err != nil {
		t.Fatal(err)
	}
	if _, err := clustertest.Create(t.Context(), c, "second", body); err == nil || !strings.Contains(err.Error(), "no resources") {
		t.Errorf("the second: %v", err)
	}
	if _, err := clustertest.Create(t.Context(), c, "first", body); !errdefs.IsConflict(err) {
		t.Errorf("its name again: %v", err)
	}
	e.Handle("GET", "/containers/json", nil)
	enginetest.Eventually(t, "the first is shown", func() bool { _, err := c.Container("first"); return err == nil })
	if _, err := clustertest.Create(t.Context(), c, "second", body); err == nil {
		t.Error("it counts no more, now that it is shown")
	}
	if err := c.Remove(t.Context(), "first", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := clustertest.Create(t.Context(), c, "second", body); err != nil {
		t.Errorf("it counts twice: %v", err)
	}
}
