package create_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestCreate_avoidsEngineWithFailingProbes(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	clustertest.AddContainers(engines[1], 500)
	cfg := clustertest.Strategy(t, "spread")
	cfg.ProbeInterval, cfg.FailureRetry = 20*time.Millisecond, 100
	c := enginetest.Cluster(t, cfg, engines...)
	if id, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox"}`); err != nil || clustertest.NodeOf(t, c, id) != "n1" {
		t.Fatalf("%v: the first container is not on n1", err)
	}
	for _, method := range []string{http.MethodGet, http.MethodHead} {
		engines[0].Fail(method, "/_ping", http.StatusInternalServerError, "out of order")
	}
	enginetest.Eventually(t, "the crowded one is preferred", func() bool {
		id, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox"}`)
		return err == nil && clustertest.NodeOf(t, c, id) == "n2"
	})
	if status, made := clustertest.InfoRows(c, engines[0].Address())["Status"], len(engines[0].Containers()); status != "Healthy" || made > 250 {
		t.Errorf("the other is %s and has %d containers", status, made)
	}
}

func TestCreate_countsContainersOfOtherClients(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
	if id, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox"}`); err != nil || clustertest.NodeOf(t, c, id) != "n1" {
		t.Fatalf("%v: the first container is not on n1", err)
	}
	var strangers []string
	for i := range 3 {
		strangers = append(strangers, engines[1].AddContainer(enginetest.Container{Name: fmt.Sprint("stranger", i), Image: "busybox"}))
	}
	enginetest.Eventually(t, "they are known", func() bool { _, err := c.Container("stranger2"); return err == nil })
	if id, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox"}`); err != nil || clustertest.NodeOf(t, c, id) != "n1" {
		t.Errorf("%v: the second container is not on n1, though n2 has three", err)
	}
	for _, id := range strangers {
		engines[1].RemoveContainer(id)
	}
	enginetest.Eventually(t, "they are gone", func() bool { return c.Reporter.Info().Containers == 2 })
	if id, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox"}`); err != nil || clustertest.NodeOf(t, c, id) != "n2" {
		t.Errorf("%v: the third container is not on n2, though n1 has two", err)
	}
}

func TestCreate_choosesAmongCurrentEngines(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	clustertest.AddContainers(engines[1], 5)
	c, lists := clustertest.Follow(t, multiengine.Config{}, engines...)
	there := func(these ...*enginetest.Engine) {
		addresses := make([]string, len(these))
		for i, e := range these {
			addresses[i] = e.Address()
		}
		lists <- addresses
		enginetest.WaitHealthy(t, c, len(these))
		enginetest.Eventually(t, "the others have left", func() bool { return c.Reporter.Info().SystemStatus[3][1] == fmt.Sprint(len(these)) })
	}
	for _, step := range []struct {
		engines []*enginetest.Engine
		want    string
	}{
		{engines, "n1"},
		{engines[1:], "n2"},
		{engines, "n1"},
		{engines[:1], "n1"},
	} {
		there(step.engines...)
		if id, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox"}`); err != nil || clustertest.NodeOf(t, c, id) != step.want {
			t.Errorf("%d engines: %v, want it on %s", len(step.engines), err, step.want)
		}
	}
}

func TestCreate_followsLocalImageToNewEngines(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	clustertest.AddContainers(engines[0], 5)
	local := enginetest.Image{Tags: []string{"mine:latest"}}
	engines[0].AddImage(local)
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
	made := func() string {
		id, err := clustertest.Create(t.Context(), c, "", `{"Image":"mine"}`)
		if err != nil {
			t.Fatal(err)
		}
		return clustertest.NodeOf(t, c, id)
	}
	if at := made(); at != "n1" {
		t.Errorf("made on %s, and only n1 has the image", at)
	}
	engines[2].AddImage(local)
	enginetest.Eventually(t, "the image is known there, too", func() bool { return made() == "n3" })
	engines[1].AddImage(local)
	enginetest.Eventually(t, "it is known on all", func() bool { return made() == "n2" })
}

// BenchmarkCreate creates and removes containers. The engines run in this process, so its
// results are useful only to compare versions, not to measure skep's overhead.
func BenchmarkCreate(b *testing.B) {
	for _, n := range []int{10, 100} {
		b.Run(fmt.Sprintf("engines=%d", n), func(b *testing.B) {
			engines := enginetest.StartMany(b, n)
			clustertest.AddBusybox(engines...)
			for _, e := range engines {
				clustertest.AddContainers(e, 30)
			}
			c := enginetest.Cluster(b, multiengine.Config{ProbeInterval: time.Hour, RefreshMin: time.Hour}, engines...)
			b.ReportAllocs()
			for b.Loop() {
				id, err := clustertest.Create(b.Context(), c, "", `{"Image":"busybox"}`)
				if err == nil {
					err = c.Remove(b.Context(), id, nil)
				}
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestCreate_engineRejectsReferencesToUnknownContainers(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{})
	clustertest.AddBusybox(e)
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	e.Fail(http.MethodPost, "/containers/create", http.StatusBadRequest, "No such container: gone")
	for _, host := range []string{`"VolumesFrom":["gone:ro"]`, `"Links":["gone:db"]`, `"NetworkMode":"container:gone"`} {
		_, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox","HostConfig":{`+host+`}}`)
		if !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), "No such container: gone") {
			t.Errorf("%s: %v", host, err)
		}
	}
}
