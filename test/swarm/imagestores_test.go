//go:build linux

package swarm_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/test/programs"
)

// TestImageCopies_betweenAllKindsOfEngines copies images in each direction between the three formats
// of `docker save`: that of old engines, the OCI layout of the classic image store, and containerd's.
func TestImageCopies_betweenAllKindsOfEngines(t *testing.T) {
	longtest.Only(t) // the usual run has TestImage_ofDifferentStores in test/virtualengine
	old, newest := labtest.Engine(t, "20.10"), labtest.Engine(t, "newest")
	s := newClusterWith(t, 1, lab.Config{Dockerd: newest, DockerdFlags: []string{"--feature=containerd-snapshotter=false"}}, image)
	for i, cfg := range []lab.Config{{Dockerd: old}, {Dockerd: newest, DockerdFlags: []string{"--feature=containerd-snapshotter"}}} {
		cfg.Name, cfg.Dir, cfg.Exe, cfg.Images = s.Lab.Name(), s.Lab.Dir(), programs.LabHelper(t), s.images
		l, err := lab.New(cfg)
		if err == nil {
			err = l.Up(t.Context(), i+2)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	s.Grow(t)
	nodes := []*node{s.newNode(t, 1), s.newNode(t, 2), s.newNode(t, 3)}
	mgr := nodes[0]
	mgr.docker("swarm", "init", "--advertise-addr", mgr.addr).ok(t)
	for _, n := range nodes[1:] {
		n.join(t, mgr, "worker")
	}
	for _, from := range nodes {
		// No registry is asked for long at this address.
		name := "localhost:1/from-" + from.name + ":1"
		eventually(t, func() error {
			return mgr.docker("run", "--name", from.name, "-e", "constraint:node=="+from.name, image, "tiny", "write", "/made", from.name).asError()
		})
		mgr.docker("commit", from.name, name).ok(t)
		for _, to := range nodes {
			if to != from {
				mgr.docker("run", "--rm", "-e", "constraint:node=="+to.name, name, "tiny", "cat", "/made").wantOutput(t, from.name)
				to.engine("image", "inspect", name).wantError(t, "No such image")
			}
		}
		if out, err := exec.Command(s.Exe, "image", "copy", "-H", mgr.host, name).CombinedOutput(); err != nil {
			t.Fatalf("skep image copy: %v\n%s", err, out)
		}
		for _, n := range nodes {
			n.engine("image", "inspect", name).ok(t)
		}
	}
}

func TestImageCopies_leaveSharedLayersOnTheSource(t *testing.T) {
	s := newCluster(t, 2, image)
	mgr, from := s.newNode(t, 1), s.newNode(t, 2)
	mgr.docker("swarm", "init", "--advertise-addr", mgr.addr).ok(t)
	from.join(t, mgr, "worker")
	const name = "localhost:1/release:2"
	from.engine("run", "--name", "build", image, "tiny", "write", "/made", "two").ok(t)
	eventually(t, func() error { return mgr.docker("commit", "build", name).asError() })
	before := from.sentBytes(t)
	id := strings.TrimSpace(from.engine("images", "--quiet", name).ok(t))
	mgr.docker("create", "-e", "constraint:node=="+mgr.name, name, "tiny").ok(t)
	if sent := from.sentBytes(t) - before; sent > 1<<20 { // the shared layer has several megabytes
		t.Errorf("the source has sent %d bytes", sent)
	}
	mgr.engine("run", "--rm", id, "tiny", "cat", "/made").wantOutput(t, "two")
}

// sentBytes returns how much a machine has sent to the others.
//
// A program of its own reads the counter. The main thread of skep, which /proc/PID/net describes, visits other namespaces.
func (n *node) sentBytes(t *testing.T) (sent int) {
	t.Helper()
	table, err := n.cluster.Lab.Command(t.Context(), n.name, "cat", "/proc/net/dev").Output()
	if err != nil {
		t.Fatal(err)
	}
	_, counters, _ := strings.Cut(string(table), " eth0:")
	const sentColumn = 8
	fields := strings.Fields(counters)
	if len(fields) <= sentColumn {
		t.Fatalf("%s has no counters of eth0:\n%s", n.name, table)
	}
	if _, err := fmt.Sscan(fields[sentColumn], &sent); err != nil {
		t.Fatal(err)
	}
	return sent
}
