package reschedule_test

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/reschedule"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestReschedule_aManagerAdoptsRecordsOfAnEngineItNeverReached(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	engines[0].AddContainer(clustertest.Web("a"))
	engines[1].AddContainer(clustertest.Web("b"))
	watching := clustertest.Rescheduling()
	watching.Term = func(ctx context.Context) (context.Context, bool) { return ctx, false }
	primary, _, _ := manage(t, watching, engines, engines...)
	enginetest.WaitHealthy(t, primary, 2)
	clustertest.WaitRecorded(t, watching, 2)
	if stranded := primary.Rescheduler.UnreachableContainers(); len(stranded) != 0 {
		t.Errorf("%v is stranded on engines that answer", stranded)
	}
	engines[0].Down()
	var stranded []reschedule.ContainerRecord
	enginetest.Eventually(t, "the primary returns its record", func() bool { stranded = primary.Rescheduler.UnreachableContainers(); return len(stranded) == 1 })
	text, err := json.Marshal(stranded)
	if err != nil {
		t.Fatal(err)
	}

	replica, _, _ := manage(t, clustertest.Rescheduling(), engines[1:], engines...)
	enginetest.WaitHealthy(t, replica, 1)
	replica.Rescheduler.SyncUnreachable(append(clustertest.Decode[[]reschedule.ContainerRecord](t, text), reschedule.ContainerRecord{}))
	enginetest.Eventually(t, "it runs on n2", func() bool { return clustertest.Runs(engines[1], "web-a") })
	if on := clustertest.NodeOf(t, replica, "web-a"); on != "n2" {
		t.Errorf("it is on %s", on)
	}
}

func TestReschedule_thePrimarysRecordsReplaceThoseFromBeforeARestart(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[0].AddContainer(clustertest.Web("a"))
	engines[0].AddContainer(clustertest.Web("b"))
	cfg := clustertest.Rescheduling()
	cfg.Term = func(ctx context.Context) (context.Context, bool) { return ctx, false }
	_, _, stop := manage(t, cfg, engines, engines...)
	clustertest.WaitRecorded(t, cfg, 2)
	stop()
	stored, err := cfg.RescheduleStore.Load()
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(stored)
	if err != nil {
		t.Fatal(err)
	}
	stored = clustertest.Decode[[]reschedule.ContainerRecord](t, text) // as from a disk
	cfg.RescheduleStore = &clustertest.MemoryStore{}
	if err := cfg.RescheduleStore.Apply(stored, nil); err != nil {
		t.Fatal(err)
	}

	// Meanwhile, a user has renamed one container and removed the other. Then their engine has failed.
	replica, _, _ := manage(t, cfg, engines[1:], engines...)
	stored[0].Name = "renamed"
	replica.Rescheduler.SyncUnreachable(stored[:1])

	if got := replica.Rescheduler.UnreachableContainers(); len(got) != 1 || got[0].Name != "renamed" {
		t.Errorf("got the records %+v, want the renamed one", got)
	}
}

func TestReschedule_doesNotAdoptRecordsOfAnsweringEngines(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	id := engines[0].AddContainer(clustertest.Web("a"))
	cfg := clustertest.Rescheduling()
	c, _, _ := manage(t, cfg, engines, engines...)
	enginetest.WaitHealthy(t, c, 2)
	clustertest.WaitRecorded(t, cfg, 1)
	known, err := cfg.RescheduleStore.Load()
	if err != nil {
		t.Fatal(err)
	}
	stale := known[0]
	stale.ID, stale.SwarmID = clustertest.ID("f"), clustertest.ID("f")
	c.Rescheduler.SyncUnreachable([]reschedule.ContainerRecord{stale})
	enginetest.Eventually(t, "only the container that is there is recorded", func() bool {
		return cfg.RescheduleStore.(*clustertest.MemoryStore).Size() == 1 && cfg.RescheduleStore.(*clustertest.MemoryStore).Complete(id)
	})
	engines[0].Down()
	enginetest.Eventually(t, "it runs on n2", func() bool { return clustertest.Runs(engines[1], "web-a") })
	if n := len(engines[1].Containers()); n != 1 {
		t.Errorf("%d containers were made", n)
	}
}

func TestReschedule_sendsNothingWhenTheTermIsOver(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	engines[0].AddContainer(clustertest.Web("a"))
	var over atomic.Bool
	var refused atomic.Int32
	over.Store(true)
	cfg := clustertest.Rescheduling()
	cfg.Term = func(ctx context.Context) (context.Context, bool) {
		ended := over.Load() // actions decided in a term that has ended are not executed
		return engine.WithPrecondition(ctx, func() error {
			if ended {
				refused.Add(1)
				return errors.New("the term is over")
			}
			return nil
		}), true
	}
	c, _, _ := manage(t, cfg, engines, engines...)
	enginetest.WaitHealthy(t, c, 2)
	clustertest.WaitRecorded(t, cfg, 1)
	engines[0].Down()
	enginetest.Eventually(t, "it was tried", func() bool { return refused.Load() > 0 })
	if n := len(engines[1].Requests("POST /containers/create")); n != 0 {
		t.Errorf("%d creates were sent", n)
	}
	over.Store(false)
	enginetest.Eventually(t, "it runs on n2 in the next term", func() bool { return clustertest.Runs(engines[1], "web-a") })
}
