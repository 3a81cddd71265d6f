//go:build linux

package swarm_test

import (
	"fmt"
	"strings"
	"testing"
)

// Managers keep no copy of the containers of tasks, and ask the nodes for them.
func TestTaskContainers(t *testing.T) {
	s := newCluster(t, 3, image)
	n1, n2, worker := s.newNode(t, 1), s.newNode(t, 2), s.newNode(t, 3)
	cli := s.clis[0]
	n1.docker("swarm", "init", "--advertise-addr", n1.addr, "--dispatcher-heartbeat", "60s").ok(t)
	n2.join(t, n1, "manager")
	worker.join(t, n1, "worker")
	shows := func(want string, args ...string) {
		t.Helper()
		eventually(t, func() error {
			if got := n2.docker(args...); !strings.Contains(got.out, want) {
				return fmt.Errorf("want %q: %s", want, got)
			}
			return nil
		})
	}
	eventually(t, func() error { return n2.docker("network", "inspect", "n3/bridge").asError() })

	// What an event has shown is in the next list.
	starts := n2.follow(t, cli, "events", "--since", "10m", "--filter", "event=start", "--format", "{{.Actor.ID}}")
	n1.docker("service", "create", "--detach", "--no-resolve-image", "--name", "web", "--replicas", "3",
		"--constraint", "node.role==worker", image, "tiny", "tick").ok(t)
	var id string
	for range 3 {
		id = starts.next(t)
		n2.docker("ps", "--quiet", "--no-trunc").wantOutput(t, id)
		n2.docker("inspect", "--format", "{{.Node.Name}}", id).wantOutput(t, "n3")
	}

	worker.engine("pause", id).ok(t)
	shows("2 1", "info", "--format", "{{.ContainersRunning}} {{.ContainersPaused}}")
	n2.docker("info", "--format", "{{.Warnings}}").wantOutput(t, "These tasks are paused: web.")
	n2.docker("unpause", id).ok(t)
	shows("3 0", "info", "--format", "{{.ContainersRunning}} {{.ContainersPaused}}")

	n1.kill(t) // from here on, the swarm has no leader
	n2.docker("exec", "web.1", "tiny", "echo", "inside").wantOutput(t, "inside")
	n2.docker("logs", "--tail", "1", id).ok(t)
	status := []string{"ps", "--no-trunc", "--format", "{{.ID}} {{.Status}}"}
	n2.docker(status...).wantOutput(t, id+" Up")

	if err := s.Lab.Pause(t.Context(), worker.name); err != nil {
		t.Fatal(err)
	}
	n2.docker(status...).wantOutput(t, id+" Host ")
	if err := s.Lab.Unpause(t.Context(), worker.name); err != nil {
		t.Fatal(err)
	}
	shows(id+" Up", status...)
}
