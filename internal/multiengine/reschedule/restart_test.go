package reschedule_test

import (
	"context"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestReschedule_onlyThePrimaryMovesContainers(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	engines[0].AddContainer(clustertest.Web("a"))
	var acting atomic.Bool
	var asked atomic.Int64
	cfg := clustertest.Rescheduling()
	cfg.Term = func(ctx context.Context) (context.Context, bool) { asked.Add(1); return ctx, acting.Load() }
	c := enginetest.Cluster(t, cfg, engines...)
	clustertest.WaitRecorded(t, cfg, 1)
	engines[0].Down()
	enginetest.WaitUnhealthy(t, c, 1)
	enginetest.Eventually(t, "it was asked some times", func() bool { return asked.Load() > 5 })
	if n := len(engines[1].Requests("POST ")); n != 0 {
		t.Errorf("a replica has asked %d things of n2", n)
	}
	acting.Store(true)
	enginetest.Eventually(t, "it runs on n2", func() bool { return clustertest.Runs(engines[1], "web-a") })
}

// manage runs a cluster with the given engines until stop is called.
func manage(t *testing.T, cfg multiengine.Config, alive []*enginetest.Engine, known ...*enginetest.Engine) (c *multiengine.Cluster, lists chan<- []string, stop func()) {
	t.Helper()
	p, err := placement.NewPolicy("spread", nil, 0.05)
	if err != nil {
		t.Fatal(err)
	}
	cfg.Policy, cfg.Dial = p, enginetest.Dial(alive...)
	c, err = multiengine.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	updates, done := make(chan []string, 1), make(chan struct{})
	updates <- clustertest.Addresses(known...)
	go func() {
		defer close(done)
		c.Run(ctx, updates)
	}()
	stop = sync.OnceFunc(func() { cancel(); <-done })
	t.Cleanup(stop)
	return c, updates, stop
}

func TestReschedule_aManagerThatStartsWhileAnEngineIsDownMovesItsContainers(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	id := engines[0].AddContainer(clustertest.Web("a"))
	cfg := clustertest.Rescheduling()
	store := &clustertest.MemoryStore{}
	cfg.RescheduleStore = store
	_, _, stop := manage(t, cfg, engines, engines...)
	enginetest.Eventually(t, "the container is recorded", func() bool { return store.Complete(id) })
	stop()
	if !store.Complete(id) {
		t.Fatal("the record went with the manager")
	}
	c, _, _ := manage(t, cfg, engines[1:], engines...)
	enginetest.Eventually(t, "it runs on n2", func() bool { return clustertest.Runs(engines[1], "web-a") })
	if got := clustertest.Decode[struct{ Labels map[string]string }](t, clustertest.Named(engines[1], "web-a").Config).Labels[state.LabelSwarmID]; got != clustertest.ID("a") {
		t.Errorf("its swarm ID is %s", got)
	}
	if on := clustertest.NodeOf(t, c, "web-a"); on != "n2" {
		t.Errorf("it is on %s", on)
	}
}

func TestReschedule_ignoresEnginesRemovedFromTheDiscovery(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	id := engines[0].AddContainer(clustertest.Web("a"))
	cfg := clustertest.Rescheduling()
	store := &clustertest.MemoryStore{}
	cfg.RescheduleStore = store
	c, lists, stop := manage(t, cfg, engines, engines...)
	enginetest.WaitHealthy(t, c, 2)
	enginetest.Eventually(t, "the container is recorded", func() bool { return store.Complete(id) })
	removed := c.EngineAt(clustertest.Addresses(engines[0])[0])
	containers := removed.Containers()
	lists <- clustertest.Addresses(engines[1])
	enginetest.Eventually(t, "its record is dropped", func() bool { return store.Size() == 0 })

	// A refresh of the engine may end between its removal and its disconnection.
	c.Rescheduler.EngineContainers(removed, containers, nil)
	stop() // this saves the records
	if store.Size() != 0 {
		t.Error("a late refresh has restored the record")
	}
	if clustertest.Named(engines[1], "web-a") != nil || !clustertest.Runs(engines[0], "web-a") {
		t.Error("it was moved")
	}
}

func TestReschedule_goesOnWhenTheFailedEngineLeavesTheDiscovery(t *testing.T) {
	cfg := clustertest.Rescheduling()
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	engines[0].AddContainer(clustertest.Web("a"))
	engines[1].Fail("POST", "/containers/create", http.StatusInternalServerError, "no space left on device")
	c, lists, _ := manage(t, cfg, engines, engines...)
	enginetest.WaitHealthy(t, c, 2)
	clustertest.WaitRecorded(t, cfg, 1)
	engines[0].Down()
	enginetest.Eventually(t, "it was tried", func() bool { return len(engines[1].Requests("POST /containers/create")) >= 1 })
	lists <- clustertest.Addresses(engines[1])
	enginetest.Eventually(t, "n1 is gone", func() bool { return len(clustertest.ShownNames(t, c)) == 0 })
	engines[1].Up()
	enginetest.Eventually(t, "it runs on n2", func() bool { return clustertest.Runs(engines[1], "web-a") })
}

func TestReschedule_theNextPrimaryDoesNotMoveAContainerThatWasRemoved(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	original := engines[0].AddContainer(clustertest.Web("a"))
	var acting atomic.Bool
	var passes atomic.Int64
	cfg := clustertest.Rescheduling()
	cfg.Term = func(ctx context.Context) (context.Context, bool) { passes.Add(1); return ctx, acting.Load() }
	c := enginetest.Cluster(t, cfg, engines...)
	clustertest.WaitRecorded(t, cfg, 1)
	engines[0].Down()
	enginetest.WaitUnhealthy(t, c, 1)

	// The primary moves the container, and a user removes it.
	moved := clustertest.Web("a")
	moved.Labels[state.LabelGeneration] = "1"
	id := engines[1].AddContainer(moved)
	clustertest.WaitRecorded(t, cfg, 2)
	if err := c.Remove(t.Context(), id, url.Values{"force": {"1"}}); err != nil {
		t.Fatal(err)
	}
	before := passes.Load()
	enginetest.Eventually(t, "the replica has seen that", func() bool {
		c.Rescheduler.Trigger()
		return passes.Load() > before+2
	})

	acting.Store(true)
	enginetest.Eventually(t, "the original counts as removed", func() bool {
		c.Rescheduler.Trigger()
		records, err := cfg.RescheduleStore.Load()
		return err == nil && len(records) == 1 && records[0].ID == original && records[0].Removed
	})
	if clustertest.Named(engines[1], "web-a") != nil {
		t.Error("the container has moved again")
	}
}
