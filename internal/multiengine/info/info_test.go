package info_test

import (
	"bytes"
	"io"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/moby/moby/api/types/system"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/info"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestWriteInfo_writesWhatInfoGives(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	engines[1].AddContainer(enginetest.Container{Image: "x"})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	var body bytes.Buffer
	if err := c.Reporter.WriteInfo(&body); err != nil {
		t.Fatal(err)
	}
	// Ignore fields that depend on the time or on other running goroutines.
	moving := cmpopts.IgnoreFields(system.Info{}, "SystemTime", "NGoroutines")
	if diff := cmp.Diff(c.Reporter.Info(), clustertest.Decode[system.Info](t, body.Bytes()), moving, cmpopts.EquateEmpty()); diff != "" {
		t.Error(diff)
	}
}

func TestWriteInfo_reportsAClosedConnection(t *testing.T) {
	c := enginetest.Cluster(t, multiengine.Config{}, enginetest.StartMany(t, 1)...)
	r, w := io.Pipe()
	r.Close()
	if err := c.Reporter.WriteInfo(w); err != io.ErrClosedPipe {
		t.Errorf("%v, not that the pipe is closed", err)
	}
}

// The cost of info must not grow with the number of engines, because dashboards query it often.
func TestWriteInfo_encodesNoEngineTwice(t *testing.T) {
	cost := func(engines int) float64 {
		c := enginetest.Cluster(t, multiengine.Config{}, enginetest.StartMany(t, engines)...)
		return testing.AllocsPerRun(100, func() {
			if err := c.Reporter.WriteInfo(io.Discard); err != nil {
				t.Fatal(err)
			}
		})
	}
	few, many := cost(2), cost(40)
	// Tolerate an engine that was probed in between: encoding it again takes some 60
	// allocations.
	if many > few+30 {
		t.Errorf("info takes %.0f allocations for 40 engines, %.0f for 2", many, few)
	}
}

func TestInfo(t *testing.T) {
	healthy := enginetest.Start(t, enginetest.Config{Name: "n1", IP: "10.0.0.1", CPUs: 2, Memory: 2 << 30, Labels: []string{"rack=a"}, API: "1.43"})
	down := enginetest.Start(t, enginetest.Config{Name: "n2", IP: "10.0.0.2", CPUs: 4, Memory: 1 << 30})
	pending := enginetest.Start(t, enginetest.Config{Name: "n3", IP: "10.0.0.3", CPUs: 8})
	healthy.AddImage(enginetest.Image{Tags: []string{"a:1", "b:1"}})
	healthy.AddImage(enginetest.Image{})
	clustertest.ServeRaw(healthy,
		clustertest.RawContainer{`{"Id":"c1","State":"running"}`, `{"Name":"/c1","State":{"Status":"running","Running":true},"HostConfig":{"NanoCpus":500000000,"Memory":20971520}}`},
		clustertest.RawContainer{`{"Id":"c2","State":"paused"}`, `{"Name":"/c2","State":{"Status":"paused","Running":true,"Paused":true},"HostConfig":{"CpuShares":512}}`},
		clustertest.RawContainer{`{"Id":"c3","State":"exited"}`, `{"Name":"/c3","State":{"Status":"exited"},"HostConfig":{"Memory":1024}}`},
	)
	down.AddContainer(enginetest.Container{Name: "lost", Running: true})
	pending.Fail("GET", "/networks", 500, "networks are\n broken")
	c, lists := clustertest.Follow(t, clustertest.Fast(), healthy, down, pending)
	lists <- []string{healthy.Address(), down.Address(), pending.Address()}
	enginetest.WaitHealthy(t, c, 2)
	down.Fail("GET", "/_ping", 500, "down")
	enginetest.WaitUnhealthy(t, c, 1)
	enginetest.Eventually(t, "the third has said why", func() bool { return clustertest.InfoRows(c, pending.Address())["Error"] != "" })

	summary := c.Reporter.Info()
	got := map[string]int64{
		"containers": int64(summary.Containers), "running": int64(summary.ContainersRunning), "paused": int64(summary.ContainersPaused),
		"stopped": int64(summary.ContainersStopped), "images": int64(summary.Images), "cpus": int64(summary.NCPU), "memory": summary.MemTotal,
	}
	want := map[string]int64{"containers": 4, "running": 2, "paused": 1, "stopped": 1, "images": 1, "cpus": 6, "memory": 3 << 30}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if summary.ID == "" || summary.OSType != "linux" || summary.ServerVersion != info.ServerVersion || summary.Swarm.LocalNodeState != "inactive" {
		t.Errorf("%+v", summary)
	}
	head := [][2]string{{"Role", "primary"}, {"Strategy", "spread"}, {"Filters", "health, port, containerslots, dependency, affinity, constraint, whitelist"}, {"Nodes", "3"}}
	if diff := cmp.Diff(head, summary.SystemStatus[:4]); diff != "" {
		t.Error(diff)
	}
	for address, want := range map[string]map[string]string{
		healthy.Address(): {
			"Name": "n1", "ID": "ID-n1", "Status": "Healthy", "Containers": "3 (1 Running, 1 Paused, 1 Stopped)",
			"Reserved CPUs": "1 / 2", "Reserved Memory": "20 MiB / 2 GiB", "ServerVersion": "27.3.1",
			"Labels": "kernelversion=6.1.0-sim, operatingsystem=Simulated Linux, ostype=linux, rack=a, storagedriver=overlay2",
		},
		down.Address(): {
			"Name": "n2", "ID": "ID-n2", "Status": "Unhealthy", "Containers": "1", "Reserved CPUs": "0 / 4", "Reserved Memory": "0 B / 1 GiB",
			"Error": "1 probes in a row failed, the last: down", "ServerVersion": "27.3.1",
			"Labels": "kernelversion=6.1.0-sim, operatingsystem=Simulated Linux, ostype=linux, storagedriver=overlay2",
		},
		pending.Address(): {"Name": "(unknown)", "Status": "Pending", "Error": "first inventory: networks are broken", "ServerVersion": "27.3.1"},
	} {
		if diff := cmp.Diff(want, clustertest.InfoRows(c, address)); diff != "" {
			t.Errorf("%s: %s", address, diff)
		}
	}
	// APIVersion is the lowest version of the engines; engines that were not admitted don't
	// count.
	if got := c.APIVersion().String(); got != "1.41" {
		t.Errorf("API %s", got)
	}
	lists <- []string{healthy.Address()}
	enginetest.Eventually(t, "the newer one is alone", func() bool { return c.APIVersion().String() == "1.43" })
}
