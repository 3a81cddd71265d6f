//go:build linux

package network_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/testing/longtest"
)

// powerCycle cuts the power of a machine, and boots it without skep and the engine.
func (n *node) powerCycle(t *testing.T) {
	t.Helper()
	if err := n.cluster.Lab.Crash(t.Context(), n.Name); err != nil {
		t.Fatal(err)
	}
	<-n.Daemon.Done()
	if err := n.cluster.Lab.Boot(t.Context(), n.Name); err != nil {
		t.Fatal(err)
	}
}

func (n *node) startEngine(t *testing.T) {
	t.Helper()
	if err := n.cluster.Lab.Start(t.Context(), n.Name); err != nil {
		t.Fatal(err)
	}
}

// loseState restarts skep with an empty state directory.
func (n *node) loseState(t *testing.T) {
	t.Helper()
	n.Daemon.Stop(t)
	if err := os.RemoveAll(filepath.Join(n.cluster.Dir, n.Name)); err != nil {
		t.Fatal(err)
	}
	n.Daemon.Start(t)
}

// awaitOutput waits until a command succeeds and prints want.
func awaitOutput(t *testing.T, want string, command func(...string) result, args ...string) {
	t.Helper()
	eventually(t, func() error {
		r := command(args...)
		if r.asError() != nil || !strings.Contains(r.out, want) {
			return fmt.Errorf("want %q: %s", want, r)
		}
		return nil
	})
}

func (n *node) runIdle(t *testing.T, name string, flags ...string) {
	t.Helper()
	line := append([]string{"run", "-d", "--name", name, "--stop-timeout", "1", "-e", "constraint:node==" + n.Name},
		flags...)
	n.docker(append(line, image, "tiny", "sleep")...).ok(t)
}

func (n *node) awaitAddress(t *testing.T, container, prefix string) {
	t.Helper()
	const format = "{{.State.Status}} {{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
	awaitOutput(t, "running "+prefix, n.engine, "inspect", "-f", format, container)
}

// awaitName waits until a name resolves, in a container, to an address with a prefix.
func (n *node) awaitName(t *testing.T, container, name, prefix string) {
	t.Helper()
	eventually(t, func() error {
		found, err := n.resolve(container, 1, name)
		if err == nil && !strings.Contains(fmt.Sprint(found), prefix) {
			err = fmt.Errorf("%s resolves to %v", name, found)
		}
		return err
	})
}

func TestFixedAddress_ofATaskThatHasEndedWorks(t *testing.T) {
	n := newCluster(t, 1, 1).nodes[0]
	n.docker("network", "create", "-d", "overlay", "--attachable", "net").ok(t)
	n.docker(serviceLine("web", false, []string{"serve"}, "--network", "net")...).ok(t)
	task := n.engine("ps", "-q").ok(t)
	address := n.engine("inspect", "-f", "{{.NetworkSettings.Networks.net.IPAddress}}", task).ok(t)
	n.docker("service", "update", "--force", "--update-monitor", "1s", "web").ok(t)
	n.runIdle(t, "same", "--network", "net", "--ip", address)
	n.runIdle(t, n.containerName("probe"), "--network", "net")
	n.awaitName(t, "probe", "same", address)
}

func TestBoot_restartsContainersWhenTheManagerIsUnlocked(t *testing.T) {
	s := newCluster(t, 1, 1, "--autolock")
	n := s.nodes[0]
	key := n.docker("swarm", "unlock-key", "-q").ok(t)
	n.docker("network", "create", "-d", "overlay", "--attachable", "--subnet", "10.7.0.0/24", "net").ok(t)
	n.runIdle(t, "fixed", "--network", "net", "--restart", "always", "--ip", "10.7.0.77")
	n.runIdle(t, "failing", "--network", "net", "--restart", "on-failure")
	n.runIdle(t, "sidecar", "--network", "container:fixed", "--restart", "unless-stopped")
	n.runIdle(t, "stopped", "--network", "net", "--restart", "unless-stopped")
	n.docker("stop", "stopped").ok(t)

	n.powerCycle(t)
	n.Daemon.Start(t)
	n.startEngine(t)
	awaitOutput(t, "The container fixed cannot be restarted", n.docker, "info", "-f", "{{.Warnings}}")
	n.shell("echo " + key + " | " + s.CLI.Path + " -H " + n.DaemonHost + " swarm unlock").ok(t)
	n.awaitAddress(t, "fixed", "10.7.0.77")
	n.awaitAddress(t, "failing", "10.7.0.")
	awaitOutput(t, "running", n.engine, "inspect", "-f", "{{.State.Status}}", "sidecar")
	n.engine("inspect", "-f", "{{.State.Status}}", "stopped").wantOutput(t, "exited")
}

func TestBoot_restartsContainersIfSkepIsMinutesLate(t *testing.T) {
	longtest.Only(t)
	n := newCluster(t, 1, 1).nodes[0]
	n.docker("network", "create", "-d", "overlay", "--attachable", "--subnet", "10.7.0.0/24", "net").ok(t)
	n.runIdle(t, "fixed", "--network", "net", "--restart", "always", "--ip", "10.7.0.77")
	n.powerCycle(t)
	n.startEngine(t) // it answers when it has given up on skep
	n.Daemon.Start(t)
	n.awaitAddress(t, "fixed", "10.7.0.77")
}

func TestLostState_adoptsContainersAndVolumesAndRemovesTasks(t *testing.T) {
	s := newCluster(t, 2, 1)
	mgr, n := s.nodes[0], s.nodes[1]
	create := []string{"network", "create", "-d", "overlay", "--attachable", "--subnet", "10.7.0.0/24", "net"}
	mgr.docker(create...).ok(t)
	flags := []string{"--network", "net", "--mount", "source=data,target=/data", "--constraint",
		"node.hostname==" + n.Name}
	mgr.docker(serviceLine("db", false, []string{"serve"}, flags...)...).ok(t)
	n.runIdle(t, n.containerName("solo"), "--network", "net", "--ip", "10.7.0.77")
	mgr.runIdle(t, mgr.containerName("probe"), "--network", "net")
	old := n.engine("ps", "-q", "-f", "name=db").ok(t)
	n.engine("commit", old, "copy").ok(t)
	n.engine("create", "--name", "copy", "copy").ok(t)
	reach := func(from *node, container string) {
		t.Helper()
		in := func(args ...string) result { return from.in(container, args...) }
		awaitOutput(t, "hello from db.1", in, "get", "http://db/")
	}

	n.loseState(t)
	eventually(t, func() error {
		if n.engine("inspect", old).asError() == nil {
			return fmt.Errorf("the task %s of the former node is still there", old)
		}
		return nil
	})
	token := mgr.docker("swarm", "join-token", "-q", "worker").ok(t)
	n.docker("swarm", "join", "--advertise-addr", n.addr, "--token", token, mgr.addr+":2377").ok(t)
	reach(mgr, "probe")
	reach(n, "solo")
	n.awaitAddress(t, n.containerName("solo"), "10.7.0.77")
	n.engine("rm", "copy").ok(t) // it has the labels of the task, but belongs to the user

	// A swarm of its own has another network of that name.
	n.loseState(t)
	awaitOutput(t, "", n.docker, "swarm", "init", "--advertise-addr", n.addr)
	n.docker(create...).ok(t)
	n.docker(serviceLine("db", false, []string{"serve"}, flags...)...).ok(t)
	reach(n, "solo")
}

func TestMovedContainer_keepsItsAddressAndIsNotRestarted(t *testing.T) {
	s := newCluster(t, 2, 1)
	mgr, n := s.nodes[0], s.nodes[1]
	mgr.docker("network", "create", "-d", "overlay", "--attachable", "--subnet", "10.7.0.0/24", "net").ok(t)
	mgr.docker("run", "-d", "--name", "cache", "--network", "net", "--ip", "10.7.0.77", "--restart", "always",
		"-e", "reschedule:on-node-failure", "-e", "constraint:node==~"+n.Name, image, "tiny", "sleep").ok(t)
	mgr.runIdle(t, mgr.containerName("probe"), "--network", "net")
	n.awaitAddress(t, "cache", "10.7.0.77")
	mgr.awaitName(t, "probe", "cache", "10.7.0.77")
	n.powerCycle(t)
	mgr.awaitAddress(t, "cache", "10.7.0.77")
	n.Daemon.Start(t)
	n.startEngine(t)
	eventually(t, func() error {
		if running := n.engine("ps", "-q").ok(t); running != "" {
			t.Fatalf("the replaced container %s runs again", running)
		}
		if n.engine("inspect", "cache").asError() == nil {
			return fmt.Errorf("the replaced container still has its name")
		}
		return nil
	})
}
