//go:build linux

package swarm_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
)

// TestMachines tests how tasks and containers use the networks, files and GPUs of their machine.
func TestMachines(t *testing.T) {
	longtest.Only(t)
	devices := t.TempDir()
	if err := os.WriteFile(filepath.Join(devices, "gpus.json"), []byte(gpus), 0o600); err != nil {
		t.Fatal(err)
	}
	s := newClusterWith(t, 2, lab.Config{DockerdFlags: []string{"--cdi-spec-dir", devices}}, image)
	mgr, worker := s.newNode(t, 1), s.newNode(t, 2)
	mgr.docker("swarm", "init", "--advertise-addr", mgr.addr).ok(t)
	worker.join(t, mgr, "worker")
	w := serviceTest{testCluster: s, mgr: mgr, nodes: []*node{mgr, worker}}
	cli := s.clis[0]
	t.Run("a network with the settings of each node", func(t *testing.T) { w.configFrom(t, cli) })
	t.Run("a plain address in the hosts file", func(t *testing.T) { w.plainHosts(t, cli) })
	t.Run("containers and tasks do not share GPUs", func(t *testing.T) { w.containerGPUs(t, cli) })
}

func (w serviceTest) waitForTaskError(t *testing.T, service, text string) {
	t.Helper()
	eventually(t, func() error {
		r := w.mgr.docker("service", "ps", "--no-trunc", "--format", "{{.Error}}", service)
		if !strings.Contains(r.out, text) {
			return errors.New(r.String())
		}
		return nil
	})
}

func (w serviceTest) configFrom(t *testing.T, cli labtest.CLI) {
	w.docker(cli, "network", "create", "--config-only", "--subnet", "192.168.201.0/24", "conf").ok(t)
	w.docker(cli, "network", "create", "--scope", "swarm", "--attachable", "--config-from", "conf", "lan").ok(t)
	t.Cleanup(func() {
		w.docker(cli, "network", "rm", "lan").ok(t)
		w.docker(cli, "network", "rm", "conf").ok(t)
	})
	w.service(t, cli, "each", "--mode", "global", "--restart-delay", "1s", "--network", "lan", image, "tiny", "sleep")
	w.waitForTaskError(t, "each", "this node lacks the config-only network conf")
	w.docker(cli, "run", "--rm", "--network", "lan", image, "tiny", "cat", "/etc/hosts").wantOutput(t, "192.168.201.")

	worker := w.nodes[1]
	worker.docker("network", "create", "--config-only", "--subnet", "192.168.202.0/24", "conf").ok(t)
	w.waitForRunning(t, "each", 2)
	worker.docker("run", "--rm", "--network", "lan", image, "tiny", "cat", "/etc/hosts").wantOutput(t, "192.168.202.")
	w.docker(cli, "network", "rm", "conf").wantError(t, "is in use")
}

func (w serviceTest) plainHosts(t *testing.T, cli labtest.CLI) {
	w.docker(cli, "network", "create", "--driver", "overlay", "--attachable", "--subnet", "10.77.0.0/24", "wide").ok(t)
	w.docker(cli, "run", "--rm", "--read-only", "--network", "wide", image, "tiny", "cat", "/etc/hosts").
		wantOutput(t, "\n10.77.0.")
}

func (w serviceTest) containerGPUs(t *testing.T, cli labtest.CLI) {
	if found := w.mgr.engine("info", "--format", "{{json .DiscoveredDevices}}"); !strings.Contains(found.out, "gpu=0") {
		t.Skipf("this engine does not report CDI devices: %s", found)
	}
	w.docker(cli, "create", "--name", "both", "--gpus", "all", image, "tiny", "sleep").ok(t)
	w.docker(cli, "run", "--detach", "--name", "one", "--gpus", "device=0", image, "tiny", "sleep").ok(t)
	w.service(t, cli, "train", "--replicas", "2", "--label", "skep.run=--gpus 1", image, "tiny", "sleep")
	w.waitForTaskError(t, "train", "insufficient resources on 2 nodes")
	w.waitForRunning(t, "train", 1)
	node, id := w.container(t, "train")
	node.docker("exec", id, "tiny", "cat", "/dev/gpu1").ok(t)
	w.docker(cli, "create", "--gpus", "1", image, "tiny", "sleep").wantError(t, "no node has the requested GPUs free")

	w.docker(cli, "rm", "both").ok(t)
	w.waitForRunning(t, "train", 2)
	w.docker(cli, "run", "--rm", "--gpus", "1", image, "tiny", "cat", "/dev/gpu1").ok(t)
}
