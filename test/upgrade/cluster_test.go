//go:build linux

package upgrade_test

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/node/backup"
	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/test/programs"
)

const (
	image = "tiny:1"
	// waitTimeout is how long a test waits for something that must happen. It detects hangs and does
	// not measure speed.
	waitTimeout = 2 * time.Minute
	// releasedVar is an environment variable with commits or tags to use instead of released.txt.
	releasedVar = "SKEP_TEST_RELEASED"
)

//go:embed released.txt
var releases string

// testCluster is three machines with an engine each, and both versions of skep.
type testCluster struct {
	lab           *lab.Lab
	dir           string // its path is short enough for unix sockets
	released, new string
	tiny          string // the program of the image
	cli           labtest.CLI
	key           string // a file with the key of backups
}

// TestMain configures skep to start services from an image that is in no registry.
func TestMain(m *testing.M) {
	if err := os.Setenv("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE", "1"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// TestUpgrade upgrades what runs on three engines from each release, and downgrades it again. The releases between
// the first and the last one are left to the long tests: TestUpgrade_keepsReplicasWithTheirData upgrades from each of them.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	all := strings.Fields(cmp.Or(os.Getenv(releasedVar), releases))
	for i, release := range all {
		t.Run("from "+release, func(t *testing.T) {
			if i > 0 && i < len(all)-1 {
				longtest.Only(t)
			}
			c := newCluster(t, release)
			t.Run("manage", func(t *testing.T) { testManage(t, c) })
			t.Run("swarm", func(t *testing.T) { testSwarm(t, c) })
		})
	}
}

func newCluster(t *testing.T, release string) *testCluster {
	t.Helper()
	labtest.Skip(t)
	clis := labtest.CLIs()
	if len(clis) == 0 {
		t.Fatal("there is no docker command line in PATH")
	}
	dir, err := os.MkdirTemp("", "up")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	c := &testCluster{
		dir: dir, released: labtest.Released(t, release), new: labtest.Binary(t),
		tiny: programs.Tiny(t), cli: clis[0], key: filepath.Join(dir, "backup.key"),
	}
	if err := os.WriteFile(c.key, []byte(backup.NewKey().Text()), 0o600); err != nil {
		t.Fatal(err)
	}
	c.lab = labtest.Up(t, lab.Config{
		Exe: programs.LabHelper(t), Images: []string{programs.TinyImage(t, image)}, DockerdFlags: labtest.NoFirewall(),
	}, 3)
	return c
}

// version returns "new" or "released".
func (c *testCluster) version(exe string) string {
	if exe == c.new {
		return "new"
	}
	return "released"
}

// process returns a skep process that is not started yet, and is stopped when the test ends.
func (c *testCluster) process(t *testing.T, in, name, exe string, args ...string) *labtest.Process {
	t.Helper()
	p := &labtest.Process{Lab: c.lab, In: in, Exe: exe, Args: args, Log: filepath.Join(c.dir, name+".log")}
	t.Cleanup(func() {
		p.Stop(t)
		if t.Failed() {
			t.Logf("last log lines of %s:\n%s", name, p.Tail(5000))
		}
	})
	return p
}

// replace restarts a process as another version, as the installation of a package does.
func replace(t *testing.T, p *labtest.Process, exe string) {
	t.Helper()
	p.Stop(t)
	p.Exe = exe
	p.Start(t)
}

// docker runs a docker command at a unix socket and returns its output. The test fails if the
// command does.
func (c *testCluster) docker(t *testing.T, host string, args ...string) string {
	t.Helper()
	out, err := c.tryDocker(host, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func (c *testCluster) tryDocker(host string, args ...string) (string, error) {
	return c.cli.Output(host, c.dir, args...)
}

// skep runs a command of skep in a machine and returns its output. The test fails if the command
// does.
func (c *testCluster) skep(t *testing.T, in, exe string, args ...string) string {
	t.Helper()
	out, err := c.trySkep(in, exe, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func (c *testCluster) trySkep(in, exe string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	out, err := c.lab.Command(ctx, in, exe, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("skep %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// container is what must not change while a container stays the same.
type container struct{ Node, Name, Started, Status string }

// containers returns the containers of all engines by ID.
func (c *testCluster) containers(t *testing.T) map[string]container {
	t.Helper()
	all := map[string]container{}
	for _, m := range c.lab.Machines() {
		var listed []struct{ ID string }
		if err := labtest.Get(m.Host(), "/containers/json?all=1", &listed); err != nil {
			t.Fatal(err)
		}
		for _, l := range listed {
			var found struct {
				Name  string
				State struct{ StartedAt, Status string }
			}
			if err := labtest.Get(m.Host(), "/containers/"+l.ID+"/json", &found); err != nil {
				continue // it has just been removed
			}
			if found.State.Status == "paused" { // for the renewal of a standby
				found.State.Status = "running"
			}
			all[l.ID] = container{m.Name, found.Name, found.State.StartedAt, found.State.Status}
		}
	}
	return all
}
