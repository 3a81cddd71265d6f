package container_test

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/dockerapi/routertest"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/events"
	"github.com/skep/skep/internal/multiengine/router/container"
	"github.com/skep/skep/internal/multiengine/router/network"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

// announceTasks creates the container of a task on each of some engines, and returns the IDs when the cluster has
// published their events. The task of n1 is web.1.
func announceTasks(t *testing.T, nodes int) (*client, []string) {
	engines := enginetest.StartMany(t, nodes)
	swarm := &clustertest.Swarm{Slots: map[string][]state.Task{"web.1": {{ID: "task0", NodeID: "n1"}}}}
	c := swarm.Manage(t, multiengine.Config{}, engines...)
	stream := clustertest.Listen(t, c, events.Options{})
	var ids []string
	for i, e := range engines {
		labels := map[string]string{"com.docker.swarm.task": "", "com.docker.swarm.task.id": fmt.Sprint("task", i)}
		labels["com.docker.swarm.task.name"] = fmt.Sprint("web.1.task", i)
		ids = append(ids, e.AddContainer(enginetest.Container{Name: fmt.Sprint("web.1.task", i), Labels: labels}))
		labels = maps.Clone(labels)
		labels["name"] = labels["com.docker.swarm.task.name"]
		e.Emit("container", "create", ids[i], labels)
	}
	stream.Next(nodes)
	routers := []dockerapi.Router{container.New(c), network.New(c.Networks)}
	return &client{routertest.Open(t, dockerapi.Options{APIVersion: c.APIVersion}, routers...), t}, ids
}

func TestContainers_areKnownOnceTheirEventIs(t *testing.T) {
	for _, tc := range []struct {
		nodes int
		path  string
	}{
		{2, "/containers/json?all=1"}, {2, "/containers/web.1.task0/json"}, {2, "/containers/ID/json"},
		{2, "/containers/web.1/json"}, {70, "/containers/ID/json"}, {70, "/containers/web.1/json"},
		{70, "/containers/json?all=1"},
	} {
		t.Run(fmt.Sprint(tc.nodes, tc.path), func(t *testing.T) {
			c, ids := announceTasks(t, tc.nodes)
			status, body := c.ask("GET "+strings.Replace(tc.path, "ID", ids[0], 1), "")
			if status != http.StatusOK || !strings.Contains(body, ids[0]) {
				t.Errorf("got %d %s, want the container %s", status, body, ids[0])
			}
		})
	}
}

func TestContainers_inQueriesAndBodiesAreKnownOnceTheirEventIs(t *testing.T) {
	for _, request := range []string{
		"POST /commit?container=web.1", "POST /networks/bridge/connect", "POST /networks/bridge/disconnect",
	} {
		t.Run(request, func(t *testing.T) {
			c, _ := announceTasks(t, 2)
			c.Header = http.Header{"Content-Type": {"application/json"}}
			if status, body := c.ask(request, `{"Container":"web.1"}`); strings.Contains(body, "No such container") {
				t.Errorf("got %d %s", status, body)
			}
		})
	}
}

func TestFind_waitsForAContainerWhileItsStartDelaysTheInspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := enginetest.StartMany(t, 1)[0]
		c := new(clustertest.Swarm).Manage(t, multiengine.Config{}, e)
		e.Delay("GET", "/containers/{id}/json", 5*time.Second)
		id := e.AddContainer(enginetest.Container{Name: "web"})
		e.Emit("container", "create", id, nil)
		synctest.Wait()
		if _, err := c.Find(t.Context(), id); err != nil {
			t.Error(err)
		}
	})
}

func TestRename_takesANameThatAnEventHasJustFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engines := enginetest.StartMany(t, 2)
		old := engines[0].AddContainer(enginetest.Container{Name: "web"})
		engines[1].AddContainer(enginetest.Container{Name: "next"})
		c := new(clustertest.Swarm).Manage(t, multiengine.Config{}, engines...)
		engines[0].AddContainer(enginetest.Container{ID: old, Name: "old"})
		engines[0].Emit("container", "rename", old, nil)
		synctest.Wait()
		if err := c.Rename(t.Context(), "next", "web"); err != nil {
			t.Error(err)
		}
	})
}

func TestFind_waitsOnlyBrieflyForAnEngineThatAnnouncesAName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := enginetest.StartMany(t, 1)[0]
		c := new(clustertest.Swarm).Manage(t, multiengine.Config{}, e)
		e.Delay("GET", "/containers/json", time.Minute)
		e.Emit("container", "create", "web", nil) // in place of an ID
		synctest.Wait()
		began := time.Now()
		if _, _ = c.Find(t.Context(), "web"); time.Since(began) > 2*time.Second {
			t.Errorf("the lookup waited for %v, want at most 2s", time.Since(began))
		}
	})
}

func TestCreate_takesANameThatAnEventHasJustFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engines := enginetest.StartMany(t, 2)
		clustertest.AddBusybox(engines...)
		old := engines[0].AddContainer(enginetest.Container{Name: "web"})
		c := new(clustertest.Swarm).Manage(t, multiengine.Config{}, engines...)
		engines[0].AddContainer(enginetest.Container{ID: old, Name: "old"})
		engines[0].Emit("container", "rename", old, nil)
		synctest.Wait()
		if _, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox"}`); err != nil {
			t.Error(err)
		}
	})
}

func TestCreate_isPlacedByContainersThatEventsHaveJustAnnounced(t *testing.T) {
	for fields, want := range map[string]string{
		`"Env":["affinity:container==web"]`:                                   "n2",
		`"Env":["affinity:container!=web","constraint:node==~n2"]`:            "n1",
		`"HostConfig":{"VolumesFrom":["web"]},"Env":["constraint:node==~n1"]`: "n2",
	} {
		synctest.Test(t, func(t *testing.T) {
			engines := enginetest.StartMany(t, 2)
			clustertest.AddBusybox(engines...)
			c := new(clustertest.Swarm).Manage(t, multiengine.Config{}, engines...)
			labels := map[string]string{"com.docker.swarm.task": ""}
			web := engines[1].AddContainer(enginetest.Container{Name: "web", Labels: labels})
			engines[1].Emit("container", "create", web, labels)
			synctest.Wait()
			id, err := clustertest.Create(t.Context(), c, "", `{"Image":"busybox",`+fields+`}`)
			if err != nil {
				t.Fatalf("%s: %v", fields, err)
			}
			if got := clustertest.NodeOf(t, c, id); got != want {
				t.Errorf("%s: it is on %s, want %s", fields, got, want)
			}
		})
	}
}
