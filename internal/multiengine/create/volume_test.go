package create_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

func volumeAt(name string) []map[string]any {
	return []map[string]any{{"Type": "volume", "Name": name, "Source": "/v/" + name, "Destination": "/data", "RW": true}}
}

const (
	withData      = `{"Image":"busybox","HostConfig":{"Binds":["data:/data"]}}`
	withDataMount = `{"Image":"busybox","HostConfig":{"Mounts":[{"Type":"volume","Source":"data","Target":"/data"}]}}`
)

func TestCreate_choosesEngineWithTheVolume(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	clustertest.AddBusybox(engines...)
	clustertest.AddContainers(engines[1], 5)
	engines[1].AddVolume(enginetest.Volume{Name: "data"})
	engines[2].AddVolume(enginetest.Volume{Name: "other"})
	for _, e := range engines[1:] {
		e.AddVolume(enginetest.Volume{Name: "shared", Driver: "netapp", Scope: "global"})
	}
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
	for _, tc := range []struct{ name, body, want string }{
		{"a bind", withData, "n2"},
		{"a mount", withDataMount, "n2"},
		{"a volume that nobody has", `{"Image":"busybox","HostConfig":{"Binds":["new:/data"]}}`, "n1"},
		{"a path", `{"Image":"busybox","HostConfig":{"Binds":["/data:/data"]}}`, "n1"},
		{"a volume that engines share", `{"Image":"busybox","HostConfig":{"Binds":["shared:/data"]}}`, "n3"},
		{"a constraint wins", `{"Image":"busybox","Env":["constraint:node==n3"],"HostConfig":{"Binds":["data:/data"]}}`, "n3"},
		{"a whitelist wins", `{"Image":"busybox","Env":["whitelist:node==n1|n3"],"HostConfig":{"Binds":["data:/data"]}}`, "n1"},
		{"a wish does not", `{"Image":"busybox","Env":["constraint:node==~n3"],"HostConfig":{"Binds":["data:/data"]}}`, "n2"},
	} {
		id, err := clustertest.Create(t.Context(), c, "", tc.body)
		if err != nil {
			t.Errorf("%s: %v", tc.name, err)
			continue
		}
		if on := clustertest.NodeOf(t, c, id); on != tc.want {
			t.Errorf("%s: on %s, want %s", tc.name, on, tc.want)
		}
		if err := c.Remove(t.Context(), id, nil); err != nil {
			t.Fatal(err)
		}
	}
	_, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox","HostConfig":{"Binds":["data:/data","other:/other"]}}`)
	if !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "volume other is on node n3") || !strings.Contains(err.Error(), "constraint:node==") {
		t.Errorf("volumes on different nodes: %v", err)
	}
}

func TestCreate_choosesTheVolumeThatWasUsedLast(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	clustertest.AddBusybox(engines...)
	for _, e := range engines {
		e.AddVolume(enginetest.Volume{Name: "data"})
	}
	clustertest.AddContainers(engines[2], 5)
	old := engines[0].AddContainer(enginetest.Container{Name: "old", Image: "busybox", Mounts: volumeAt("data"), Created: time.Now().Add(-2 * time.Hour).Unix()})
	db := engines[2].AddContainer(enginetest.Container{Name: "db", Image: "busybox", Mounts: volumeAt("data"), Created: time.Now().Add(-time.Hour).Unix()})
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
	wantOn := func(when, want string) {
		t.Helper()
		id, err := clustertest.Create(t.Context(), c, "", withData)
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		if on := clustertest.NodeOf(t, c, id); on != want {
			t.Errorf("%s: on %s, want %s", when, on, want)
		}
	}
	wantOn("of two containers", "n3")
	for _, id := range []string{db, old} {
		if err := c.Remove(t.Context(), id, nil); err != nil {
			t.Fatal(err)
		}
	}
	wantOn("both removed", "n3")
}

func TestCreate_failsIfTheNodeWithTheVolumeIsDown(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	for _, e := range engines {
		e.AddVolume(enginetest.Volume{Name: "data"})
	}
	engines[1].AddContainer(enginetest.Container{Name: "db", Image: "busybox", Mounts: volumeAt("data"), Running: true})
	c := enginetest.Cluster(t, clustertest.Impatient(), engines...)
	engines[1].Down()
	enginetest.WaitUnhealthy(t, c, 1)
	_, err := clustertest.Create(t.Context(), c, "", withData)
	if !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "volume data is on node n2, which is unreachable") || !strings.Contains(err.Error(), "-e constraint:node==") {
		t.Errorf("the error is %v", err)
	}
	id, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox","Env":["constraint:node==n1"],"HostConfig":{"Binds":["data:/data"]}}`)
	if err != nil || clustertest.NodeOf(t, c, id) != "n1" {
		t.Errorf("with a constraint: %v", err)
	}
}

func TestCreate_concurrentCreatesWithANewVolumeShareANode(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	clustertest.AddBusybox(engines...)
	for _, e := range engines {
		e.AddVolume(enginetest.Volume{Name: "data"})
		e.Delay(http.MethodPost, "/containers/create", 50*time.Millisecond)
	}
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
	on := make([]string, 4)
	var all sync.WaitGroup
	for i := range on {
		all.Go(func() {
			if id, err := clustertest.Create(t.Context(), c, fmt.Sprint("web-", i), withData); err == nil {
				on[i] = clustertest.NodeOf(t, c, id)
			}
		})
	}
	all.Wait()
	for _, node := range on {
		if node == "" || node != on[0] {
			t.Fatalf("they are on %v", on)
		}
	}
}

func TestCreate_ignoresTheVolumeOfAReplacementThatHasNeverRun(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	for _, e := range engines {
		e.AddVolume(enginetest.Volume{Name: "data"})
	}
	engines[0].AddContainer(enginetest.Container{
		Name: "copy", Mounts: volumeAt("data"), Labels: map[string]string{state.LabelGeneration: "1"},
		Created: time.Now().Unix(),
	})
	engines[1].AddContainer(enginetest.Container{
		Name: "db", Mounts: volumeAt("data"), Created: time.Now().Add(-time.Hour).Unix(),
	})
	c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
	id, err := clustertest.Create(t.Context(), c, "", withData)
	if err != nil || clustertest.NodeOf(t, c, id) != "n2" {
		t.Errorf("the container is not on n2, which has the data: %v", err)
	}
}
