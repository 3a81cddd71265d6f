//go:build linux

package swarm_test

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
)

const (
	smallMemory = 512_000_000
	smallTasks  = 50
)

// TestSmallMachine runs a manager, its engine and all containers of a service on one processor and 512 MB.
// During an update it loses the leadership by a crash, and then gets it back.
func TestSmallMachine(t *testing.T) {
	longtest.Only(t)
	s := newCluster(t, 3, image)
	small, limits := s.newSmallNode(t, 1)
	second, third := s.newNode(t, 2), s.newNode(t, 3)
	killsBefore := limits.oomKills(t)
	small.docker("swarm", "init", "--advertise-addr", small.addr).ok(t)
	second.join(t, small, "manager")
	third.join(t, small, "manager")

	small.docker("network", "create", "--driver", "overlay", "back").ok(t)
	small.docker("service", "create", "--detach", "--no-resolve-image", "--name", "web",
		"--replicas", strconv.Itoa(smallTasks), "--constraint", "node.hostname=="+small.name,
		"--network", "back", "--publish", "8080:80", "--update-parallelism", "5", image, "tiny", "sleep").ok(t)
	w := serviceTest{testCluster: s, mgr: small, nodes: []*node{small}}
	w.waitForTasks(t, "web", smallTasks)
	t.Logf("processes use %d MB before the update", limits.processMemory(t)/1e6)

	small.docker("service", "update", "--detach", "--container-label-add", "version=2", "web").ok(t)
	small.waitForUpdated(t, 5)
	small.kill(t)
	eventually(t, func() error {
		rows, err := second.members()
		if err != nil {
			return err
		}
		elected := strings.HasSuffix(rows[second.name], " Leader") || strings.HasSuffix(rows[third.name], " Leader")
		return errorUnless(elected, "no other manager is the leader")
	})
	small.start(t)
	small.waitForUpdated(t, 15)
	small.docker("node", "demote", second.name).ok(t)
	eventually(t, func() error { return small.docker("node", "demote", third.name).asError() })
	small.waitForMembers(t, map[string]string{small.name: manager, second.name: worker, third.name: worker})

	small.waitForUpdated(t, smallTasks)
	eventually(t, func() error {
		r := small.docker("service", "inspect", "--format", "{{.UpdateStatus.State}}", "web")
		return errorUnless(r.out == "completed", r.String())
	})
	w.waitForTasks(t, "web", smallTasks)
	t.Logf("processes use %d MB after the update", limits.processMemory(t)/1e6)

	if states := small.docker("service", "ps", "web").ok(t); strings.Contains(states, "Failed") {
		t.Errorf("tasks have failed:\n%s", states)
	}
	if kills := limits.oomKills(t) - killsBefore; kills > 0 {
		t.Errorf("%d processes were killed for lack of memory", kills)
	}
	for _, dir := range []string{limits.memory, limits.cpuset} {
		found := limits.programs(t, dir)
		for name, want := range map[string]int{"skep": 1, "dockerd": 1, "containerd": 1, "tiny": smallTasks} {
			if found[name] < want {
				t.Errorf("invalid test setup: want %d of %s in %s: %v", want, name, dir, found)
			}
		}
	}
}

// newSmallNode is newNode on a machine with one processor and smallMemory.
func (s *testCluster) newSmallNode(t *testing.T, number int) (*node, cgroup) {
	t.Helper()
	machine := s.Lab.Machines()[number-1].Name
	limits := newCgroup(t, s.Lab.Name(), machine, smallMemory)

	shell := limits.wrap(t, "/bin/sh")
	if out, err := s.Lab.Command(t.Context(), machine, shell, "-c", "nproc").Output(); string(out) != "1\n" {
		t.Fatalf("invalid test setup: the machine has %q processors: %v", out, err)
	}
	tooLarge := fmt.Sprintf("dd if=/dev/zero of=/dev/null count=1 bs=%d", smallMemory)
	if err := s.Lab.Command(t.Context(), machine, shell, "-c", tooLarge).Run(); err == nil || limits.oomKills(t) == 0 {
		t.Fatalf("invalid test setup: a program that needs all memory was not killed: %v", err)
	}

	dockerd, err := exec.LookPath(cmp.Or(os.Getenv("DOCKERD"), "dockerd"))
	if err != nil {
		t.Fatal(err)
	}
	limited, err := lab.New(lab.Config{Name: s.Lab.Name(), Dir: s.Lab.Dir(), Exe: s.Exe, Dockerd: limits.wrap(t, dockerd)})
	if err == nil {
		err = limited.Upgrade(t.Context(), machine)
	}
	if err != nil {
		t.Fatal(err)
	}
	s.Node(machine).Daemon.Exe = limits.wrap(t, s.Exe)
	return s.newNode(t, number), limits
}

// waitForUpdated waits until the node's engine runs at least some containers with the label version=2.
func (n *node) waitForUpdated(t *testing.T, least int) {
	t.Helper()
	labtest.Eventually(t, 10*time.Minute, func() error {
		ids, err := n.containers("unix://"+n.socket, "label=version=2", "status=running")
		if err == nil && len(ids) < least {
			err = fmt.Errorf("%d containers are updated, want %d", len(ids), least)
		}
		return err
	})
}
