package volumes_test

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestPruneVolumes_keepsWhatTheSwarmNeeds(t *testing.T) {
	old := apiversion.Version{Major: 1, Minor: 41}
	for name, c := range map[string]struct {
		filters string
		version apiversion.Version
		deleted string
	}{
		"anonymous only": {"", apiversion.Max, "anonymous"},
		"all":            {"all=true", apiversion.Max, "anonymous labelled plain"},
		"an old client":  {"", old, "anonymous labelled plain"},
		"with a label":   {"all=true label=a=b node=n1", apiversion.Max, "labelled"},
		"without it":     {"all=true label!=a", apiversion.Max, "anonymous plain"},
		"nothing":        {"label=a", apiversion.Max, ""},
		"unknown filter": {"all=true until=1h", apiversion.Max, ""},
	} {
		t.Run(name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 1)
			volumes := []enginetest.Volume{
				{Name: "anonymous", Labels: map[string]string{"com.docker.volume.anonymous": ""}},
				{Name: "labelled", Labels: map[string]string{"a": "b"}},
				{Name: "nfs", DriverOpts: map[string]string{"type": "nfs"}},
				{Name: "plugin", Driver: "netapp"}, {Name: "db"}, {Name: "busy"}, {Name: "plain"},
			}
			for _, v := range volumes {
				engines[0].AddVolume(v)
			}
			engines[0].Fail("DELETE", "/volumes/busy", http.StatusConflict, "volume is in use")
			swarm := new(clustertest.Swarm)
			swarm.SetVolume("db", recordOn("n1"))
			cluster := swarm.Manage(t, multiengine.Config{}, engines...)

			filters := apifilter.New(strings.Fields(c.filters)...)
			body, err := cluster.Volumes.PruneVolumes(t.Context(), filters, c.version)
			var answer struct{ VolumesDeleted []string }
			if name == "unknown filter" {
				if !errdefs.IsInvalidArgument(err) {
					t.Errorf("got %v", err)
				}
			} else if err != nil || json.Unmarshal(body, &answer) != nil {
				t.Fatalf("got %s, %v", body, err)
			}
			if got := strings.Join(answer.VolumesDeleted, " "); got != c.deleted {
				t.Errorf("deleted %q, want %q", got, c.deleted)
			}
			for _, v := range volumes {
				if _, left := engines[0].Volumes()[v.Name]; left == slices.Contains(answer.VolumesDeleted, v.Name) {
					t.Errorf("%s is left: %t, but the answer is %s", v.Name, left, body)
				}
			}
		})
	}
}

func TestPruneVolumes_keepsAVolumeThatAServiceNamesMeanwhile(t *testing.T) {
	engines := enginetest.StartMany(t, 1)
	engines[0].AddVolume(enginetest.Volume{Name: "before"})
	engines[0].AddVolume(enginetest.Volume{Name: "db"})
	swarm := new(clustertest.Swarm)
	engines[0].Handle("DELETE", "/volumes/before", func(w http.ResponseWriter, _ *http.Request) {
		swarm.SetVolume("db", recordOn("n1 n2"))
		w.WriteHeader(http.StatusNoContent)
	})
	cluster := swarm.Manage(t, multiengine.Config{}, engines...)
	_, err := cluster.Volumes.PruneVolumes(t.Context(), apifilter.New("all=true"), apiversion.Max)
	if _, left := engines[0].Volumes()["db"]; !left || err != nil {
		t.Errorf("left: %t; error: %v", left, err)
	}
}

func TestVolumes_stayOnAllEnginesWhileOneUsesThem(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	for _, e := range engines {
		e.AddVolume(enginetest.Volume{Name: "data"})
		e.AddVolume(enginetest.Volume{Name: "unused"})
	}
	engines[1].AddContainer(enginetest.Container{Name: "db", Mounts: []map[string]any{{"Type": "volume", "Name": "data"}}})
	engines[1].Fail("DELETE", "/volumes/data", http.StatusConflict, "volume is in use")
	cluster := enginetest.Cluster(t, multiengine.Config{}, engines...)

	if err := cluster.Volumes.RemoveVolume(t.Context(), "data", false); !errdefs.IsConflict(err) {
		t.Errorf("the removal returned %v, want a conflict", err)
	}
	if _, err := cluster.Volumes.PruneVolumes(t.Context(), apifilter.New("all=true"), apiversion.Max); err != nil {
		t.Fatal(err)
	}

	if left := slices.Collect(maps.Keys(engines[0].Volumes())); !slices.Equal(left, []string{"data"}) {
		t.Errorf("n1 has %v, want data", left)
	}
}

func TestPruneVolumes_keepsNamedVolumesUntilAllEnginesHaveAnswered(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	for _, name := range []string{"data", "unused", strings.Repeat("a", 64)} {
		engines[0].AddVolume(enginetest.Volume{Name: name})
	}
	mounts := []map[string]any{{"Type": "volume", "Name": "data"}}
	engines[1].AddContainer(enginetest.Container{Name: "db", Mounts: mounts})
	engines[1].Down()
	cluster := new(clustertest.Swarm).Start(t, clustertest.Fast(), engines...)
	pruneWith := func(answering int, want ...string) {
		t.Helper()
		enginetest.Eventually(t, "the engines answer", func() bool { return len(cluster.Answering()) == answering })
		_, err := cluster.Volumes.PruneVolumes(t.Context(), apifilter.New("all=true"), apiversion.Max)
		left := slices.Sorted(maps.Keys(engines[0].Volumes()))
		if errdefs.IsUnavailable(err) != (answering == 1) || !slices.Equal(left, want) {
			t.Fatalf("n1 has %v, want %v; error: %v", left, want, err)
		}
	}
	engines[0].Handle("POST", "/volumes/prune", func(http.ResponseWriter, *http.Request) {
		t.Error("n1 was told to remove all volumes that it does not use itself")
	})

	pruneWith(1, "data", "unused")
	engines[1].Up()
	pruneWith(2, "data")
}

func TestPruneVolumes_keepsTheVolumeOfATaskThatAnEventHasJustAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engines := enginetest.StartMany(t, 2)
		engines[0].AddVolume(enginetest.Volume{Name: "data"})
		cluster := new(clustertest.Swarm).Manage(t, multiengine.Config{}, engines...)
		labels := map[string]string{"com.docker.swarm.task": ""}
		mounts := []map[string]any{{"Type": "volume", "Name": "data"}}
		id := engines[1].AddContainer(enginetest.Container{Name: "db", Labels: labels, Mounts: mounts})
		engines[1].Emit("container", "create", id, labels)
		synctest.Wait()

		_, err := cluster.Volumes.PruneVolumes(t.Context(), apifilter.New("all=true"), apiversion.Max)
		if left := engines[0].Volumes(); err != nil || len(left) != 1 {
			t.Errorf("n1 has %v, want data; error: %v", left, err)
		}
	})
}

func TestPruneVolumes_needsALeaderAndEndsTheRecord(t *testing.T) {
	e := enginetest.StartMany(t, 1)[0]
	e.AddVolume(enginetest.Volume{Name: "db"})
	swarm := &clustertest.Swarm{Unnamed: "db"}
	swarm.SetVolume("db", recordOn("n1"))
	cluster := swarm.Manage(t, multiengine.Config{}, e)
	for _, leaderless := range []bool{true, false} {
		swarm.SetLeaderless(leaderless)
		_, err := cluster.Volumes.PruneVolumes(t.Context(), apifilter.New("all=true"), apiversion.Max)
		_, left := e.Volumes()["db"]
		if recorded := swarm.Volume("db") != nil; slices.Contains([]bool{left, recorded, err != nil}, !leaderless) {
			t.Errorf("leaderless: %t; left: %t; recorded: %t; error: %v", leaderless, left, recorded, err)
		}
	}
}

func TestVolumes_stayIfAnEngineDoesNotListItsContainers(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[0].AddVolume(enginetest.Volume{Name: "own"})
	for _, e := range engines {
		e.AddVolume(enginetest.Volume{Name: "data"})
	}
	cluster := enginetest.Cluster(t, multiengine.Config{}, engines...)
	engines[1].Fail("GET", "/containers/json", http.StatusInternalServerError, "busy")

	_, pruning := cluster.Volumes.PruneVolumes(t.Context(), apifilter.New("all=true"), apiversion.Max)
	for _, err := range []error{pruning, cluster.Volumes.RemoveVolume(t.Context(), "data", true)} {
		if !strings.Contains(clustertest.ErrText(err), "node n2 does not answer") {
			t.Errorf("got the error %v", err)
		}
	}
	if left := slices.Collect(maps.Keys(engines[0].Volumes())); !slices.Equal(left, []string{"data"}) {
		t.Errorf("n1 has %v, want data", left)
	}
}
