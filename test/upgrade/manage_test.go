//go:build linux

package upgrade_test

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

// testManage upgrades a hub and a manager of engines, and downgrades them again. Each time, an
// engine fails while no manager runs: the next one must know from the files of the other version
// which container to reschedule.
//
// It must end before the swarm starts on the same engines. Released swarm managers act on all containers with the
// label for rescheduling, and would remove a replacement that has not started yet.
func testManage(t *testing.T, c *testCluster) {
	const hubAddr = "127.0.0.1:2378"
	hub := c.Spawn(t, lab.Hub, "hub", c.released, "hub", "--listen", hubAddr, "--data", filepath.Join(c.Dir, "hub.db"))
	var token string
	labtest.Eventually(t, waitTimeout, func() (err error) {
		token, err = c.trySkep(lab.Hub, c.released, "create", "--hub", "http://"+hubAddr)
		return err
	})
	discovery := "token://" + hubAddr + "/" + token
	var engines []string
	for _, m := range c.Lab.Machines() {
		c.Spawn(t, lab.Hub, "join-"+m.Name, c.released, "join", "--advertise", m.TCP(), discovery)
		engines = append(engines, m.TCP())
	}
	checkDiscovery := func(exe string) {
		t.Helper()
		labtest.Eventually(t, waitTimeout, func() error {
			list, err := c.trySkep(lab.Hub, exe, "list", discovery)
			if err == nil && list != strings.Join(engines, "\n") {
				err = fmt.Errorf("the hub has %q, want %q", list, engines)
			}
			return err
		})
	}
	checkDiscovery(c.released)

	host := "unix://" + filepath.Join(c.Dir, "manage.sock")
	manager := c.Spawn(t, lab.Hub, "manage", c.released, "manage", "--state-dir", filepath.Join(c.Dir, "manage"), "-H", host, discovery)
	labtest.Eventually(t, waitTimeout, func() error {
		_, err := c.TryDocker(host, "run", "-d", "--name", "moving", "-e", "reschedule:on-node-failure", "-e", "constraint:node==~n3", image, "tiny", "sleep")
		return err
	})
	for _, exe := range []string{c.new, c.released} {
		t.Run("they become "+c.version(exe), func(t *testing.T) {
			failed := c.running(t, "/moving")[0]
			manager.Stop(t)
			c.hideEngine(t, "-I", failed)
			replace(t, hub, exe)
			checkDiscovery(exe)
			manager.Exe = exe
			manager.Start(t)
			labtest.Eventually(t, waitTimeout, func() error {
				// The failed engine may still run its copy.
				if on := c.running(t, "/moving"); !slices.ContainsFunc(on, func(name string) bool { return name != failed }) {
					return fmt.Errorf("the container of %s runs on %v", failed, on)
				}
				return nil
			})
			c.hideEngine(t, "-D", failed)
			labtest.Eventually(t, waitTimeout, func() error {
				if on := c.running(t, "/moving"); len(on) != 1 || on[0] == failed {
					return fmt.Errorf("the container runs on %v, and %s is back", on, failed)
				}
				// The old copy may be stopped and not yet removed. The next step must not find it.
				for _, found := range c.containers(t) {
					if found.Name == "/moving" && found.Node == failed {
						return fmt.Errorf("%s still has its copy, which is %s", failed, found.Status)
					}
				}
				return nil
			})
		})
	}
}

// hideEngine adds (-I) or removes (-D) a rule that cuts the managers off from an engine.
func (c *testCluster) hideEngine(t *testing.T, action, machine string) {
	t.Helper()
	machines := c.Lab.Machines()
	i := slices.IndexFunc(machines, func(m lab.Machine) bool { return m.Name == machine })
	host, port, err := net.SplitHostPort(machines[i].TCP())
	if err != nil {
		t.Fatal(err)
	}
	rule := []string{"-w", action, "OUTPUT", "-d", host, "-p", "tcp", "--dport", port, "-j", "DROP"}
	if out, err := c.Lab.Command(t.Context(), lab.Hub, "iptables", rule...).CombinedOutput(); err != nil {
		t.Fatalf("iptables %v: %v: %s", rule, err, out)
	}
}

// running returns the machines on which a container with this name runs.
func (c *testCluster) running(t *testing.T, name string) (on []string) {
	t.Helper()
	for _, found := range c.containers(t) {
		if found.Name == name && found.Status == "running" {
			on = append(on, found.Node)
		}
	}
	return on
}
