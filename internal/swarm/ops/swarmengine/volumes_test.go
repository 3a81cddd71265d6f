package swarmengine

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/testing/enginetest"
)

// startVolumes follows two nodes of a release that cannot copy volumes: id1 with an engine, and id2, which never
// answers. It must be called in a bubble.
func startVolumes(t *testing.T) (*volumes, *enginetest.Engine) {
	e := enginetest.Start(t, enginetest.Config{ID: "engine-1"})
	e.AddVolume(enginetest.Volume{Name: "data"})
	e.Handle("GET", "/skep/{path:.*}", http.NotFound)
	dial := func(ctx context.Context, node string) (net.Conn, error) {
		if node != "id1" {
			return nil, errors.New("no tunnel")
		}
		return e.Dial(ctx, "", "")
	}
	var cluster *multiengine.Cluster
	v := &volumes{directory: new(directory), dial: dial}
	v.inventories = newInventories(func(address string) *engine.Engine { return cluster.EngineAt(address) })
	policy, err := placement.NewPolicy("spread", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	cluster, err = multiengine.New(multiengine.Config{
		Policy: policy, NodeAttributes: v.directory.attributes, OnChange: v.markChanged,
		Dial: func(ctx context.Context, _, node string) (net.Conn, error) { return dial(ctx, node) },
	})
	if err != nil {
		t.Fatal(err)
	}
	addresses, _, _ := v.directory.update([]node.Machine{
		{ID: "id1", Name: "n1", Skep: true, EngineAPI: "full"}, {ID: "id2", Name: "n2", Skep: true, EngineAPI: "read"},
		{ID: "id3", Name: "n3", Skep: true, EngineAPI: "none"},
	})
	v.setNodes(v.directory.nodeIDs())
	lists := make(chan []string, 1)
	lists <- addresses
	go cluster.Run(t.Context(), lists)
	go v.run(t.Context())
	settle()
	return v, e
}

// settle lets the bubble's clock pass all probes and refreshes.
func settle() { time.Sleep(2 * time.Minute) }

func wantInventory(t *testing.T, v *volumes, want localvolume.Inventory) {
	t.Helper()
	anyTime := cmpopts.IgnoreFields(localvolume.EngineVolume{}, "CreatedAt")
	if diff := cmp.Diff(map[string]localvolume.Inventory{"id1": want, "id2": {}}, v.Inventories(), anyTime); diff != "" {
		t.Error(diff)
	}
}

func isClosed(changed <-chan struct{}) bool {
	select {
	case <-changed:
		return true
	default:
		return false
	}
}

func mounting(name string, running, writable bool, labels map[string]string) enginetest.Container {
	mounts := []engine.Mount{{Type: "volume", Name: "data", RW: writable}}
	return enginetest.Container{Name: name, Running: running, Labels: labels, Mounts: mounts}
}

func TestInventories_changeOnlyWithVolumesTheirUsersAndConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, e := startVolumes(t)
		want := localvolume.Inventory{
			Answers: true, Engine: "engine-1", Volumes: map[string]localvolume.EngineVolume{"data": {KeepsData: true}},
		}
		step := func(what string, changes bool, do func()) {
			t.Helper()
			changed := v.Changed()
			do()
			settle()
			if isClosed(changed) != changes {
				t.Errorf("%s: changed = %t", what, !changes)
			}
			wantInventory(t, v, want)
		}
		step("a volume that is made again", true, func() {
			e.RemoveVolume("data")
			e.AddVolume(enginetest.Volume{Name: "data"})
		})
		step("stopped containers and tasks", false, func() {
			e.AddContainer(mounting("stopped", false, true, nil))
			e.AddContainer(mounting("task", true, true, map[string]string{"com.docker.swarm.task": ""}))
			e.AddImage(enginetest.Image{Tags: []string{"web:1"}})
		})
		step("a writer", true, func() {
			e.AddContainer(mounting("writer", true, true, nil))
			want.Volumes["data"] = localvolume.EngineVolume{KeepsData: true, Writers: []string{"writer"}}
		})
		step("a reader", true, func() {
			e.AddContainer(mounting("reader", true, false, nil))
			want.Volumes["data"] = localvolume.EngineVolume{KeepsData: true, Writers: []string{"writer"}, Readers: []string{"reader"}}
		})
		step("a network mount", true, func() {
			options := map[string]string{"type": "nfs", "o": "addr=files", "device": ":/export"}
			e.AddVolume(enginetest.Volume{Name: "nfs", DriverOpts: options})
			want.Volumes["nfs"] = localvolume.EngineVolume{}
		})
		step("down", true, func() {
			e.Down()
			want.Answers = false
		})
		step("back with another data directory", true, func() {
			e.RemoveVolume("nfs")
			e.Up()
			e.Say("/info", map[string]any{"ID": "engine-2"})
			want.Answers, want.Engine = true, "engine-2"
			delete(want.Volumes, "nfs")
		})
	})
}

func TestInspect_asksTheEngineOfAnOlderNodeAfresh(t *testing.T) {
	for _, status := range []int{http.StatusNotFound, http.StatusForbidden, http.StatusNotImplemented} {
		synctest.Test(t, func(t *testing.T) {
			v, e := startVolumes(t)
			e.Handle("GET", "/skep/{path:.*}", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
			e.AddContainer(mounting("a-task", true, true, map[string]string{"com.docker.swarm.task": ""}))
			e.AddContainer(mounting("writer", true, true, nil))
			wantFacts(t, v, "data", localvolume.Facts{Exists: true, KeepsData: true, Writer: "writer"})
			wantFacts(t, v, "../info", localvolume.Facts{})
			e.Handle("GET", "/volumes/data", http.NotFound)
			wantFacts(t, v, "data", localvolume.Facts{})
			if _, err := v.Inspect(t.Context(), "id1", "/srv"); !errors.Is(err, localvolume.ErrNoDirectories) {
				t.Errorf("a directory: %v", err)
			}
			if _, err := v.Inspect(t.Context(), "id2", "data"); err == nil {
				t.Error("a node that is down has answered")
			}
			if err := v.Retire(t.Context(), "id1", "data", "a"); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestInspect_limitsTheTokenAndFindsTheWriterOfADirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, e := startVolumes(t)
		e.Handle("GET", "/skep/{path:.*}", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"Exists":true,"Token":%q}`, strings.Repeat("x", 9000))
		})
		for name, source := range map[string]string{"a": "/srv", "b": "/srv/db2", "c": "/srv/db/wal/"} {
			mounts := []engine.Mount{{Type: "bind", Source: source, RW: true}}
			e.AddContainer(enginetest.Container{Name: name, Running: true, Mounts: mounts})
		}
		wantFacts(t, v, "/srv/db", localvolume.Facts{Exists: true, Token: strings.Repeat("x", 500), Writer: "c"})
	})
}

func wantFacts(t *testing.T, v *volumes, volume string, want localvolume.Facts) {
	t.Helper()
	if got, err := v.Inspect(t.Context(), "id1", volume); got != want || err != nil {
		t.Errorf("%s: got %+v, %v, want %+v", volume, got, err, want)
	}
}

func TestIsEmpty_asksTheEngineOfAnOlderNode(t *testing.T) {
	answers := map[string]bool{
		`{"Name":"data","UsageData":{"Size":0}}`: true, `{"Name":"data","UsageData":{"Size":1}}`: false,
		`{"Name":"data","UsageData":{"Size":-1}}`: false, `{"Name":"data"}`: false, ``: false,
	}
	synctest.Test(t, func(t *testing.T) {
		v, e := startVolumes(t)
		for answer, want := range answers {
			e.Handle("GET", "/system/df", func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprintf(w, `{"Volumes":[%s]}`, answer)
			})
			if got, err := v.IsEmpty(t.Context(), "id1", "data"); got != want || err != nil {
				t.Errorf("%s: empty = %t, %v", answer, got, err)
			}
		}
		if empty, err := v.IsEmpty(t.Context(), "id1", "other"); !empty || err != nil {
			t.Errorf("a volume that does not exist: empty = %t, %v", empty, err)
		}
		if empty, err := v.IsEmpty(t.Context(), "id2", "data"); empty || err == nil {
			t.Errorf("a node that is down: empty = %t, %v", empty, err)
		}
		usage, err := v.Usage(t.Context(), "id1", "data", 0)
		if !usage.Exists || !strings.HasPrefix(usage.Immovable, "node n1 cannot copy volume data") || err != nil {
			t.Errorf("usage %+v, %v", usage, err)
		}
	})
}

func TestInstall_endsSoonAfterAPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, e := startVolumes(t)
		e.Freeze()
		began := time.Now()
		_, err := v.Install(t.Context(), "id1", "data", "a")
		if _, ok := errors.AsType[*localvolume.TargetError](err); !ok || time.Since(began) > 20*time.Second {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}
