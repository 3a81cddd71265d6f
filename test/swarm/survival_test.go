//go:build linux

package swarm_test

import (
	"fmt"
	"maps"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

// longHeartbeat is an option of `docker swarm init`. It keeps nodes from
// being marked down, and their tasks from being replaced, when a busy machine
// restarts a daemon slowly.
const longHeartbeat = "--dispatcher-heartbeat=30s"

// TestContainersSurviveFailures stops or disconnects everything around the containers. The
// containers themselves must keep running, and must not be replaced.
func TestContainersSurviveFailures(t *testing.T) {
	s := newClusterWith(t, 3, lab.Config{DockerdFlags: append([]string{"--live-restore"}, labtest.NoFirewall()...)}, image)
	nodes := make([]*node, 3)
	for i := range nodes {
		nodes[i] = s.newNode(t, i+1)
	}
	mgr, second, worker := nodes[0], nodes[1], nodes[2]
	mgr.docker("swarm", "init", "--advertise-addr", mgr.addr, longHeartbeat).ok(t)
	second.join(t, mgr, "manager")
	worker.join(t, mgr, "worker")
	w := serviceTest{testCluster: s, mgr: mgr, nodes: nodes}
	w.service(t, s.clis[0], "web", "--replicas", "3", image, "tiny", "sleep")
	w.waitForTasks(t, "web", 3)
	before := w.runningContainers(t)
	all := map[string]string{"n1": manager, "n2": manager, "n3": "Ready Active"}

	unharmed := func(sentence string, do func(t *testing.T)) {
		t.Run(sentence, func(t *testing.T) {
			do(t)
			w.waitForTasks(t, "web", 3)
			if now := w.runningContainers(t); !maps.Equal(now, before) {
				t.Errorf("containers were\n%v\nand are\n%v", before, now)
			}
		})
	}
	unharmed("agents restart", func(t *testing.T) { restartAll(t, nodes...) })
	unharmed("an agent is killed", func(t *testing.T) {
		worker.kill(t)
		worker.start(t)
		mgr.waitForMembers(t, all)
	})
	unharmed("an engine restarts under its agent", func(t *testing.T) {
		if err := s.Lab.Kill(t.Context(), worker.name); err != nil {
			t.Fatal(err)
		}
		if err := s.Lab.Start(t.Context(), worker.name); err != nil {
			t.Fatal(err)
		}
		worker.docker("ps").ok(t)
	})
	unharmed("the managers lose their quorum and regain it", func(t *testing.T) {
		second.kill(t)
		mgr.docker("service", "ls").wantError(t, "The swarm does not have a leader.")
		if now := w.runningContainers(t); !maps.Equal(now, before) {
			t.Errorf("containers were\n%v\nand are\n%v", before, now)
		}
		second.start(t)
		mgr.waitForMembers(t, all)
	})

	t.Run("a disconnected node keeps its containers until it learns that they were replaced", func(t *testing.T) {
		mgr.docker("swarm", "update", "--dispatcher-heartbeat", "5s").ok(t)
		restartAll(t, worker) // else the long period counts for it until its next heartbeat
		if err := s.Lab.Cut(t.Context(), worker.name); err != nil {
			t.Fatal(err)
		}
		eventually(t, func() error {
			states, err := w.taskStates("web")
			for _, state := range states {
				if state == "running "+worker.name {
					err = fmt.Errorf("%s still has tasks: %v", worker.name, states)
				}
			}
			return err
		})
		w.waitForTasks(t, "web", 3)
		for id, node := range before {
			if node == worker.name && worker.engine("inspect", "--format", "{{.State.Running}}", id).ok(t) != "true" {
				t.Errorf("container %s has stopped", id)
			}
		}
		if err := s.Lab.Reconnect(t.Context(), worker.name); err != nil {
			t.Fatal(err)
		}
		mgr.waitForMembers(t, all)
		eventually(t, func() error {
			if now := w.runningContainers(t); len(now) != 3 {
				return fmt.Errorf("want 3 containers: %v", now)
			}
			return nil
		})
	})
}

// runningContainers returns the running containers of tasks as the engines report them: the
// node of each, by container ID.
func (w serviceTest) runningContainers(t *testing.T) map[string]string {
	t.Helper()
	on := map[string]string{}
	for _, n := range w.nodes {
		ids, err := n.containers("unix://"+n.socket, "label=com.docker.swarm.task", "status=running")
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range ids {
			on[id] = n.name
		}
	}
	return on
}
