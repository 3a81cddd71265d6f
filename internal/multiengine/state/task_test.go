package state_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

// taskLabels returns the labels of a task's container.
func taskLabels(service, slot, id string) map[string]string {
	return map[string]string{
		"com.docker.swarm.task": "", "com.docker.swarm.task.id": id,
		"com.docker.swarm.task.name":    service + "." + slot + "." + id,
		"com.docker.swarm.service.name": service,
	}
}

func TestContainer_isFoundByItsTask(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	const old, now = "aaaaaaaaaaaaaaaaaaaaaaaaa", "bbbbbbbbbbbbbbbbbbbbbbbbb"
	engines[0].AddContainer(enginetest.Container{Name: "web.3." + old, Labels: taskLabels("web", "3", old)})
	id := engines[1].AddContainer(enginetest.Container{Name: "web.3." + now, Labels: taskLabels("web", "3", now), Running: true})
	task := []state.Task{{ID: now, NodeID: "n2"}}
	swarm := &clustertest.Swarm{Slots: map[string][]state.Task{
		"web.3": {task[0], {ID: old, NodeID: "n1"}}, now: task, now[:12]: task, "web.3." + now: task,
	}}
	c := swarm.Manage(t, multiengine.Config{}, engines...)
	for _, ref := range []string{"web.3", now, now[:12], "web.3." + now, "n2/web.3." + now} {
		if found, err := c.Find(t.Context(), ref); err != nil || found.ID != id {
			t.Errorf("%s is %v, %v", ref, found, err)
		}
	}
	if _, err := c.Unowned(t.Context(), "web.3", false); !errdefs.IsConflict(err) || !strings.Contains(err.Error(), "docker service update") {
		t.Errorf("a task's container is given away: %v", err)
	}
	if found, err := c.Unowned(t.Context(), "web.3", true); err != nil || found.ID != id {
		t.Errorf("by force: %v, %v", found, err)
	}
	engines[1].RemoveContainer(id)
	enginetest.Eventually(t, "only the old one is left", func() bool {
		found, err := c.Find(t.Context(), "web.3")
		return err == nil && strings.HasSuffix(found.Name(), old)
	})
}

func TestContainer_ofATaskIsNoneThatHasOnlyItsLabels(t *testing.T) {
	const id = "aaaaaaaaaaaaaaaaaaaaaaaaa"
	e := enginetest.Start(t, enginetest.Config{ID: "n1"})
	labels := taskLabels("web", "1", id)
	own := e.AddContainer(enginetest.Container{Name: "web.1." + id, Labels: labels, Running: true})
	e.AddContainer(enginetest.Container{Name: "committed", Labels: labels, Running: true})
	swarm := &clustertest.Swarm{Slots: map[string][]state.Task{"web.1": {{ID: id, NodeID: "n1"}}}}
	clusters := map[string]*multiengine.Cluster{
		"in a swarm": swarm.Manage(t, multiengine.Config{}, e), "standalone": enginetest.Cluster(t, multiengine.Config{}, e),
	}
	for name, c := range clusters {
		if found, err := c.Find(t.Context(), "web.1"); err != nil || found.ID != own {
			t.Errorf("%s: got %v, %v", name, found, err)
		}
	}
	e.RemoveContainer(own)
	for name, c := range clusters {
		enginetest.Eventually(t, name+": the task has no container", func() bool {
			_, err := c.Find(t.Context(), "web.1")
			return errdefs.IsNotFound(err)
		})
	}
}

func TestContainer_ofASlotIsTheOldOneUntilThatHasStopped(t *testing.T) {
	const old, next = "aaaaaaaaaaaaaaaaaaaaaaaaa", "bbbbbbbbbbbbbbbbbbbbbbbbb"
	engines := enginetest.StartMany(t, 1)
	id := engines[0].AddContainer(enginetest.Container{Name: "renamed", Labels: taskLabels("web", "1", old), Running: true})
	engines[0].AddContainer(enginetest.Container{Name: "web.1." + next, Labels: taskLabels("web", "1", next)})
	swarm := &clustertest.Swarm{Slots: map[string][]state.Task{
		"web.1": {{ID: next, NodeID: "n1"}, {ID: old, NodeID: "n1", ContainerID: id}},
	}}
	if found, err := swarm.Manage(t, multiengine.Config{}, engines...).Find(t.Context(), "web.1"); err != nil || found.ID != id {
		t.Errorf("got %v, %v", found, err)
	}
}

func TestContainer_ofATaskCannotClaimASwarmID(t *testing.T) {
	engines := enginetest.StartMany(t, 1)
	swarmID := strings.Repeat("ab", 32)
	labels := taskLabels("web", "1", "aaaaaaaaaaaaaaaaaaaaaaaaa")
	labels[state.LabelSwarmID], labels[state.LabelReschedule] = swarmID, `["on-node-failure"]` // from its image
	engines[0].AddContainer(enginetest.Container{Name: "web.1", Labels: labels})
	c := new(clustertest.Swarm).Manage(t, multiengine.Config{}, engines...)
	if found, err := c.Find(t.Context(), swarmID); !errdefs.IsNotFound(err) || state.IsRescheduled(labels) {
		t.Errorf("got %v, %v; rescheduled: %v", found, err, state.IsRescheduled(labels))
	}
}

// The swarm accounts for the resources of tasks, and the cluster for those of other containers.
func TestReservedResources_countsEachOnce(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	for _, e := range engines {
		clustertest.AddBusybox(e)
	}
	const task = "aaaaaaaaaaaaaaaaaaaaaaaaa"
	engines[0].AddContainer(enginetest.Container{Name: "web.1." + task, Labels: taskLabels("web", "1", task), Running: true})
	var mu sync.Mutex
	attributes := map[string]*state.NodeAttributes{
		engines[0].Address(): {Reserved: &state.Resources{Memory: 7 << 30, Ports: []placement.Port{{First: 80, Last: 80}}}},
		engines[1].Address(): {Labels: map[string]string{"disk": "ssd"}},
	}
	c := enginetest.Cluster(t, multiengine.Config{Swarm: &clustertest.Swarm{}, NodeAttributes: func(address string) *state.NodeAttributes {
		mu.Lock()
		defer mu.Unlock()
		return attributes[address]
	}}, engines...)
	for _, tc := range []struct{ name, body, node string }{
		{"big", `{"Image":"busybox","HostConfig":{"Memory":4294967296}}`, "n2"},
		{"port", `{"Image":"busybox","HostConfig":{"PortBindings":{"80/tcp":[{"HostPort":"80"}]}}}`, "n2"},
		{"disk", `{"Image":"busybox","Env":["constraint:disk==ssd"]}`, "n2"},
	} {
		if _, err := clustertest.Create(t.Context(), c, tc.name, tc.body); err != nil || clustertest.NodeOf(t, c, tc.name) != tc.node {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
	held := c.ReservedResources()
	if one, two := held[engines[0].Address()], held[engines[1].Address()]; one.Memory != 0 || two.Memory != 4<<30 || len(two.Ports) == 0 {
		t.Errorf("containers hold %+v", held)
	}
	mu.Lock()
	attributes[engines[1].Address()] = &state.NodeAttributes{Unschedulable: true}
	mu.Unlock()
	c.NodeAttributesChanged(engines[1].Address())
	if _, err := clustertest.Create(t.Context(), c, "late", `{"Image":"busybox"}`); err != nil || clustertest.NodeOf(t, c, "late") != "n1" {
		t.Errorf("beside a drained node: %v", err)
	}
}
