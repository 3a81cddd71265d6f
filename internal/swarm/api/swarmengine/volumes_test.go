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
	if diff := cmp.Diff(map[string]localvolume.Inventory{"id1": want, "id2": {}}, v.Inventories()); diff != "" {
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

func TestRefresh_returnsOnlyWhatWasJustRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, e := startVolumes(t)
		e.Handle("GET", "/volumes", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"Volumes":[]}`) })
		got := v.Refresh(t.Context(), []string{"id1", "id2", "id3"})
		if len(got) != 1 || !got["id1"].Answers || len(got["id1"].Volumes)+len(v.Inventories()["id1"].Volumes) > 0 {
			t.Errorf("refreshed %+v", got)
		}
		e.Say("/info", map[string]any{"ID": "engine-2"})
		if got := v.Refresh(t.Context(), []string{"id1"}); len(got) > 0 {
			t.Errorf("the volumes of another engine: %+v", got)
		}
	})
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
		err := v.Install(t.Context(), "id1", "data", "a")
		if _, ok := errors.AsType[*localvolume.TargetError](err); !ok || time.Since(began) > 20*time.Second {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

func TestRemovedAt_isKnownForSomeMinutesAfterAnEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, e := startVolumes(t)
		before := v.RemovedAt("id1", "data")
		e.RemoveVolume("data")
		settle()
		if after := v.RemovedAt("id1", "data"); !before.IsZero() || after.IsZero() {
			t.Errorf("before the removal: %v; after it: %v", before, after)
		}
		<-time.After(10 * time.Minute)
		if late := v.RemovedAt("id1", "data"); !late.IsZero() {
			t.Errorf("ten minutes later: %v", late)
		}
	})
}
