//go:build linux

package swarm_test

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/programs"
)

// enginesVar is the environment variable with the engine versions for
// TestVersions, oldest first, in the form that scripts/engine.sh takes.
const enginesVar = "SKEP_TEST_ENGINES"

// TestVersions runs a swarm with a different version of Docker Engine on each
// node. Then it upgrades the engine of the oldest version while its tasks run,
// and another one after it was drained.
func TestVersions(t *testing.T) {
	versions := strings.Fields(cmp.Or(os.Getenv(enginesVar), "20.10 newest"))
	var engines []string
	for _, version := range versions {
		engines = append(engines, labtest.Engine(t, version))
	}
	const old = 2 // machines with the oldest version
	newest := engines[len(engines)-1]
	s := newClusterWith(t, old, lab.Config{Dockerd: engines[0]}, image)
	for i, engine := range engines[1:] {
		s.withEngine(t, engine, func(l *lab.Lab) error { return l.Up(t.Context(), old+i+1) })
	}
	s.Grow(t)
	visitor := newExternalClient(t, s)
	var nodes []*node
	for i := range s.Lab.Machines() {
		nodes = append(nodes, s.newNode(t, i+1))
	}
	mgr := nodes[len(nodes)-1]
	mgr.docker("swarm", "init", "--advertise-addr", mgr.addr).ok(t)
	for _, n := range nodes[:len(nodes)-1] {
		n.join(t, mgr, "worker")
	}
	mgr.docker("network", "create", "-d", "overlay", "--attachable", "shop").ok(t)
	mgr.docker("service", "create", "--detach=false", "--no-resolve-image", "--name", "web", "--mode", "global", "--network", "shop",
		"--publish", "8080:80", "--mount", "type=volume,source=goods,target=/goods", image, "tiny", "serve").ok(t)

	works := func(when string) {
		t.Helper()
		visitor.waitForAll(t, nodes, "8080", len(nodes))
		for _, n := range nodes {
			// Each node's container must reach a task on every node by the
			// service's name.
			answers := map[string]bool{}
			ask := append([]string{"run", "--rm", "-e", "constraint:node==" + n.name, "--network", "shop", "-v", "goods:/goods", image, "tiny", "get", "http://web/"},
				slices.Repeat([]string{"http://tasks.web/"}, 4*len(nodes))...)
			eventually(t, func() error {
				r := mgr.docker(ask...)
				if err := r.asError(); err != nil {
					return err
				}
				for answer := range strings.Lines(r.out + "\n") {
					answers[answer] = true
				}
				if len(answers) != len(nodes) {
					return fmt.Errorf("%s: %s reaches %d tasks, want %d", when, n.name, len(answers), len(nodes))
				}
				return nil
			})
		}
	}
	works("with engines " + strings.Join(versions, ", "))
	// Clients negotiate an API version, so it must be one that all engines
	// support.
	speaks := []string{"version", "--format", "{{.Server.APIVersion}}"}
	want := nodes[0].engine(speaks...).ok(t)
	eventually(t, func() error {
		if got := mgr.docker(speaks...); got.out != want {
			return fmt.Errorf("want API %s: %s", want, got)
		}
		return nil
	})
	for _, cli := range s.clis {
		mgr.dockerWith(cli, "", "system", "df").wantOutput(t, "Images")
	}

	for _, n := range nodes[:old] {
		n.engine("run", "--rm", "-v", "goods:/goods", image, "tiny", "write", "/goods/kept", n.name).ok(t)
	}
	upgrade := func(n *node) {
		t.Helper()
		s.withEngine(t, newest, func(l *lab.Lab) error { return l.Upgrade(t.Context(), n.name) })
	}
	upgrade(nodes[0])
	works("after an upgrade under running tasks")

	drained := nodes[1]
	mgr.docker("node", "update", "--availability", "drain", drained.name).ok(t)
	eventually(t, func() error {
		if left := drained.engine("ps", "-q", "--filter", "label=com.docker.swarm.service.name=web"); left.out != "" || left.code != 0 {
			return fmt.Errorf("the drained node has containers: %s", left)
		}
		return nil
	})
	upgrade(drained)
	mgr.docker("node", "update", "--availability", "active", drained.name).ok(t)
	works("after the upgrade of a drained node")
	for _, n := range nodes[:old] {
		n.engine("run", "--rm", "-v", "goods:/goods", image, "tiny", "cat", "/goods/kept").wantOutput(t, n.name)
	}
}

// withEngine calls do with the lab configured to start engines with the given dockerd.
func (s *testCluster) withEngine(t *testing.T, dockerd string, do func(*lab.Lab) error) {
	t.Helper()
	l, err := lab.New(lab.Config{Name: s.Lab.Name(), Dir: s.Lab.Dir(), Exe: programs.LabHelper(t), Dockerd: dockerd, Images: s.images})
	if err == nil {
		err = do(l)
	}
	if err != nil {
		t.Fatal(err)
	}
}
