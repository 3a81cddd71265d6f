//go:build linux

package swarm_test

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestWorker_harmsOnlyItself holds the socket of the worker n2 and that of its engine, and checks
// that they give nothing on the manager n1 or on the worker n3.
func TestWorker_harmsOnlyItself(t *testing.T) {
	s := newCluster(t, 3, image)
	n1, n2, n3 := s.newNode(t, 1), s.newNode(t, 2), s.newNode(t, 3)
	n1.docker("swarm", "init", "--advertise-addr", n1.addr).ok(t)
	n2.join(t, n1, "worker")
	n3.join(t, n1, "worker")
	w, cli := serviceTest{testCluster: s, mgr: n1, nodes: []*node{n1, n2, n3}}, s.clis[0]
	service := func(t *testing.T, name, on string, args ...string) {
		t.Helper()
		create := []string{"service", "create", "--detach", "--name", name, "--constraint", "node.hostname==" + on}
		n1.docker(slices.Concat(create, args, []string{"tiny", "sleep"})...).ok(t)
	}
	service(t, "web", "n3", image)
	service(t, "proxy", "n2", "--mount", "type=bind,src=/var/run/docker.sock,dst=/var/run/docker.sock", image)
	w.waitForTasks(t, "web", 1)
	w.waitForTasks(t, "proxy", 1)
	nodeOf := func(container string) string {
		return n1.docker("inspect", "--format", "{{.Node.Name}}", container).out
	}

	t.Run("its sockets reach only its own machine", func(t *testing.T) {
		pid := n1.docker("inspect", "--format", "{{.State.Pid}}", "proxy.1").ok(t)
		for _, host := range []string{n2.host, "unix:///proc/" + pid + "/root/var/run/docker.sock"} {
			for command, want := range map[string]string{
				"ps --format {{.Names}}":      "proxy.1.",
				"exec n3/web.1 tiny echo":     "No such container",
				"exec web.1 tiny echo":        "No such container",
				"service ls":                  "not a swarm manager",
				"swarm join-token -q manager": "not a swarm manager",
			} {
				out, _ := s.Lab.Command(t.Context(), "n2", cli.Path, append([]string{"-H", host}, strings.Fields(command)...)...).CombinedOutput()
				if !strings.Contains(string(out), want) || strings.Contains(string(out), "web.1.") {
					t.Errorf("docker -H %s %s: %s", host, command, out)
				}
			}
		}
	})

	t.Run("its containers do not take the names of a task", func(t *testing.T) {
		id := n1.docker("service", "ps", "-q", "--no-trunc", "web").ok(t)
		n2.engine("run", "-d", "--name", "web.1", "--label", "com.docker.swarm.task.id="+id,
			"--label", "com.docker.swarm.task.name=web.1."+id, image, "tiny", "sleep").ok(t)
		eventually(t, func() error { return n1.docker("inspect", "n2/web.1").asError() })
		for _, ref := range []string{"web.1", id, id[:12]} {
			if on := nodeOf(ref); on != "n3" {
				t.Errorf("%s is on %q", ref, on)
			}
		}
	})

	t.Run("its networks do not stand for those of the swarm", func(t *testing.T) {
		front := n1.docker("network", "create", "-d", "overlay", "--attachable", "front").ok(t)
		n2.engine("network", "create", "--label", "skep.network="+front, "other").ok(t)
		eventually(t, func() error { return n1.docker("network", "inspect", "other").asError() })
		n1.docker("network", "rm", "other").ok(t)
		n1.docker("network", "inspect", "--format", "{{.Id}}", "front").wantOutput(t, front)
	})

	t.Run("its images are copied only when a manager has accepted them", func(t *testing.T) {
		n2.engine("commit", "--change", "LABEL made=here", "web.1", "own:1").ok(t)
		n2.engine("tag", "own:1", "postgres:17").ok(t)
		eventually(t, func() error { return n1.docker("image", "inspect", "postgres:17").asError() })
		const remedy = "to accept it, run: skep image copy own:1"
		service(t, "own", "n3", "--restart-delay", "1s", "own:1")
		eventually(t, func() error { return checkOutput(n1.docker("service", "ps", "--no-trunc", "own"), remedy) })
		n1.docker("create", "-e", "constraint:node==n1", "own:1").wantError(t, remedy)

		if out, err := exec.Command(s.Exe, "image", "copy", "-H", n1.host, "--to", "n1", "own:1").CombinedOutput(); err != nil {
			t.Fatalf("skep image copy: %v\n%s", err, out)
		}
		w.waitForTasks(t, "own", 1)
		n1.engine("image", "inspect", "--format", "{{.RepoTags}}", "own:1").wantOutput(t, "[own:1]")
		n3.engine("image", "inspect", "postgres:17").wantError(t, "No such image")
	})

	t.Run("when it fails, only what a manager has created moves", func(t *testing.T) {
		n2.engine("run", "-d", "--name", "planted", "--label", "com.docker.swarm.id=abc123",
			"--label", `com.docker.swarm.reschedule-policies=["on-node-failure"]`, "-v", "/etc:/host", image, "tiny", "sleep").ok(t)
		n1.docker("run", "-d", "--name", "first", "-e", "reschedule:on-node-failure", "-e", "constraint:node==~n2", image, "tiny", "sleep").ok(t)
		n1.docker("rename", "first", "mover").ok(t)
		n1.docker("update", "--cpu-shares", "512", "mover").ok(t)
		n1.docker("network", "create", "-d", "overlay", "--attachable", "back").ok(t)
		n1.docker("network", "connect", "back", "mover").ok(t)
		n2.engine("update", "--cpu-shares", "4096", "mover").ok(t)
		eventually(t, func() error {
			return checkOutput(n1.docker("info", "--format", "{{.Warnings}}"), `node n2 fails, because no manager has recorded them: ["planted"]`)
		})
		if err := s.Lab.Kill(t.Context(), "n2"); err != nil {
			t.Fatal(err)
		}
		eventually(t, func() error {
			if on := nodeOf("mover"); on == "n2" || on == "" {
				return fmt.Errorf("mover is on %q", on)
			}
			format := "{{.State.Running}} {{.HostConfig.CpuShares}}{{range $name, $_ := .NetworkSettings.Networks}} {{$name}}{{end}}"
			return checkOutput(n1.docker("inspect", "--format", format, "mover"), "true 512 back bridge")
		})
		for _, n := range []*node{n1, n3} {
			n.engine("container", "inspect", "planted").wantError(t, "No such container")
		}
	})
}
