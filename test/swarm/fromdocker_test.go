//go:build linux

package swarm_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

// TestRestoreFromDocker kills the only manager of a swarm of stock engines and continues the swarm with
// skep, from what the manager had on its disk. The containers on the other machines must not notice.
func TestRestoreFromDocker(t *testing.T) {
	s := newCluster(t, 3, image)
	old, workers := s.newStockNode(1), []*node{s.newStockNode(2), s.newStockNode(3)}
	old.docker("swarm", "init", "--advertise-addr", old.addr).ok(t)
	for _, n := range workers {
		n.join(t, old, "worker")
	}
	w := serviceTest{testCluster: s, mgr: old, nodes: workers}
	old.docker("network", "create", "-d", "overlay", "--attachable", "back").ok(t)
	old.dockerWith(s.clis[0], "very secret", "secret", "create", "password", "-").ok(t)
	old.dockerWith(s.clis[0], "some text", "config", "create", "text", "-").ok(t)
	old.docker("service", "create", "-d", "--no-resolve-image", "--name", "web", "--replicas", "3", "--endpoint-mode", "dnsrr",
		"--network", "back", "--secret", "password", "--config", "source=text,target=/text", image, "tiny", "serve", ":8080").ok(t)
	w.waitForTasks(t, "web", 3)
	before := w.runningContainers(t)
	id := old.docker("info", "--format", "{{.Swarm.NodeID}}").ok(t)

	swarmDir, stateDir := filepath.Join(s.Lab.Dir(), old.name, "data", "swarm"), filepath.Join(s.Dir, old.name)
	restore := func() (string, error) {
		out, err := s.Lab.Command(t.Context(), old.name, s.Exe, "restore", "--from-docker", swarmDir, "--state-dir", stateDir).CombinedOutput()
		return string(out), err
	}
	if out, err := restore(); err == nil || !strings.Contains(out, "stop it first") {
		t.Errorf("restore under a running engine: %v\n%s", err, out)
	}
	old.kill(t)
	out, err := restore()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Log(out)

	// The former manager's engine comes back as a worker, in the way that the command has printed.
	for _, step := range commands(out) {
		if out, err := s.Lab.Command(t.Context(), old.name, "sh", "-c", step).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", step, err, out)
		}
	}
	started := make(chan error, 1)
	go func() { started <- s.Lab.Start(t.Context(), old.name) }()
	mgr := s.newNode(t, 1)
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	w.mgr = mgr
	mgr.waitForNodeStates(t, map[string]string{old.name: "ready", workers[0].name: "ready", workers[1].name: "ready"})
	unharmed := func(when string) {
		t.Helper()
		now := w.runningContainers(t)
		maps.DeleteFunc(now, func(id, _ string) bool { return before[id] == "" })
		if !maps.Equal(now, before) {
			t.Errorf("%s: of the containers\n%v\nonly these are left:\n%v", when, before, now)
		}
	}
	unharmed("under the new manager")
	old.docker("info", "--format", "{{.Swarm.NodeID}} {{.Swarm.ControlAvailable}}").wantOutput(t, id+" false")

	mgr.docker("service", "scale", "-d", "web=6").ok(t)
	w.waitForTasks(t, "web", 6)
	unharmed("after scaling")
	mgr.docker("secret", "ls").wantOutput(t, "password")
	eventually(t, func() error { // the new tasks are in the old network
		r := workers[0].docker("run", "--rm", "--network", "back", image, "tiny", "get", "http://tasks.web:8080/")
		return r.asError()
	})
	if _, err := os.Stat(swarmDir + ".old/raft"); err != nil {
		t.Errorf("the old directory is gone: %v", err)
	}
}

// commands returns the commands for the engine's directory in the output of skep restore.
func commands(out string) (lines []string) {
	for line := range strings.Lines(out) {
		if strings.HasPrefix(line, "     mv ") || strings.HasPrefix(line, "     cp ") {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// waitForNodeStates waits until the workers of these names have these states.
func (n *node) waitForNodeStates(t *testing.T, want map[string]string) {
	t.Helper()
	eventually(t, func() error {
		var nodes []struct {
			Description struct{ Hostname string }
			Spec        struct{ Role string }
			Status      struct{ State string }
		}
		if err := labtest.Get(n.host, "/nodes", &nodes); err != nil {
			return err
		}
		got := map[string]string{}
		for _, one := range nodes {
			if name := one.Description.Hostname; one.Spec.Role == "worker" && want[name] != "" {
				got[name] = one.Status.State
			}
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("workers %v, want %v", got, want)
		}
		return nil
	})
}
