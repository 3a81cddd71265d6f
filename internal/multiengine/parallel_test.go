package multiengine_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"testing"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/multiengine/events"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/testing/enginetest"
	"github.com/skep/skep/internal/testing/longtest"
)

// Sends all kinds of requests concurrently while engines join, leave and report changes, for
// the race detector. Requests may fail meanwhile; in the end the cluster must know the actual
// state.
func TestCluster_concurrentUse(t *testing.T) {
	engines := enginetest.StartMany(t, 4)
	clustertest.AddBusybox(engines...)
	for i, e := range engines {
		for j := range 5 {
			e.AddContainer(enginetest.Container{Name: fmt.Sprintf("old-%d-%d", i, j), Image: "busybox", Running: true})
		}
	}
	c, lists := clustertest.Follow(t, multiengine.Config{}, engines...)
	lists <- clustertest.Addresses(engines...)
	enginetest.WaitHealthy(t, c, len(engines))

	ask := func(ctx context.Context, worker, round int) {
		name := fmt.Sprintf("new-%d-%d", worker, round)
		_, _ = clustertest.Create(ctx, c, name, `{"Image":"busybox","HostConfig":{"Memory":1024}}`)
		if found, err := c.Container(name); err == nil {
			_ = found.Engine.Call(ctx, engine.Request{Method: http.MethodPost, Path: "/containers/" + found.ID + "/start"}, nil, nil)
			c.Refresh(ctx, found.Engine, found.ID)
			_, _, _ = found.FullName(), found.State.Running, found.Labels
			if err := c.Containers.RememberExec(clustertest.ID(fmt.Sprint(worker, round)), found.Engine); err != nil {
				t.Error(err)
			}
		}
		_, _ = c.Containers.ExecEngine(ctx, clustertest.ID(fmt.Sprint(worker, round)))
		_, _ = c.Containers.Inspect(ctx, name, nil, apiversion.Base)
		_, _ = c.Containers.List(ctx, containers.ListOptions{All: true, Filters: apifilter.New("ancestor=busybox")})
		_ = c.Rename(ctx, name, name+"-x")
		_, _, _, _ = c.Reporter.Info(), c.Reporter.Stats(), c.APIVersion(), c.Builds.BuilderVersion(ctx)
		_, _ = c.Networks.CreateNetwork(ctx, fmt.Appendf(nil, `{"Name":%q}`, name), apiversion.Max)
		_, _ = c.Networks.InspectNetwork(ctx, name, nil, apiversion.Base)
		_ = c.Networks.RemoveNetwork(ctx, name)
		_, _ = c.Volumes.CreateVolume(ctx, fmt.Appendf(nil, `{"Name":%q}`, name), apiversion.Max)
		_, _ = c.Volumes.ListVolumes(t.Context(), apifilter.Args{})
		_ = c.Volumes.RemoveVolume(ctx, name, true)
		_, _ = c.Images.ListImages(ctx, images.ListOptions{})
		_, _ = c.Reporter.DiskUsage(ctx, nil, apiversion.Base)
		_, _ = c.AnyEngine()
		if worker%2 == 0 {
			_ = c.Remove(ctx, name+"-x", url.Values{"force": {"1"}})
		}
	}
	workers, rounds := 5, 2
	if longtest.Enabled() {
		rounds = 50
	}
	var users, others sync.WaitGroup
	over := make(chan struct{})
	others.Go(func() { // discovery that keeps changing
		for i := 0; ; i++ {
			list := engines
			if i%2 == 0 {
				list = engines[:3]
			}
			select {
			case lists <- clustertest.Addresses(list...):
			case <-over:
				return
			}
		}
	})
	others.Go(func() { // an engine whose containers change
		for i := 0; ; i++ {
			select {
			case <-over:
				return
			default:
			}
			id := engines[0].AddContainer(enginetest.Container{Name: fmt.Sprint("passing-", i), Running: true})
			engines[0].Emit("container", "health_status: healthy", id, nil)
			engines[0].RemoveContainer(id)
		}
	})
	others.Go(func() { // an event listener
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		go func() { <-over; cancel() }()
		_ = c.Broker.Events(ctx, events.Options{}, func() {}, func(json.RawMessage) error { return nil })
	})
	for worker := range workers {
		users.Go(func() {
			for round := range rounds {
				ask(t.Context(), worker, round)
			}
		})
	}
	users.Wait()
	close(over)
	others.Wait()

	lists <- clustertest.Addresses(engines...)
	enginetest.WaitHealthy(t, c, len(engines))
	enginetest.Eventually(t, "the list shows what is there", func() bool {
		there := 0
		for _, e := range engines {
			there += len(e.Containers())
		}
		return len(clustertest.ShownNames(t, c)) == there && c.Reporter.Info().Containers == there
	})
}
