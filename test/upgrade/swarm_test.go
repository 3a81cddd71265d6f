//go:build linux

package upgrade_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/harness"
)

// swarm is a swarm of three managers with a stack.
type swarm struct {
	*testCluster
	stacks   []string
	before   map[string]container // those that must stay as they are, by ID
	change   int                  // the number of the last change
	switches int                  // how often switchProtected was called
}

// testSwarm upgrades a swarm node by node, and downgrades it again. What each version has created
// must outlive that.
func testSwarm(t *testing.T, c *testCluster) {
	s := &swarm{testCluster: c}
	s.start(t)
	s.DockerAt(t, s.Nodes[0].DaemonHost, "network", "create", "-d", "overlay", "--attachable", "plain")
	s.runPlain(t, "plain")
	s.createWithData(t, "db", "db", 1)
	s.deployProtected(t)
	s.deploy(t, "old")
	s.check(t)
	oldBackup := s.backup(t, s.released)
	requests := s.startRequests(t, "old_web")
	s.replaceAll(t, s.new)
	// The released version must bear this record, after the downgrade and in a backup.
	s.waitForRecord(t, "db", s.places(t, 1, "db")["db.1"])
	s.deploy(t, "new")
	newBackup := s.backup(t, s.new)
	s.replaceAll(t, s.released)
	requests.checkNoFailures(t)
	for _, n := range s.Nodes {
		n.Daemon.Stop(t)
	}
	t.Run("the new version restores a backup of the released one", func(t *testing.T) { s.restore(t, s.new, oldBackup) })
	t.Run("the released version restores a backup of the new one", func(t *testing.T) { s.restore(t, s.released, newBackup) })
}

// runPlain runs a container that asks to be rescheduled. Its constraint keeps it in place when a
// busy machine restarts a daemon slowly.
func (s *swarm) runPlain(t *testing.T, name string) {
	t.Helper()
	s.DockerAt(t, s.Nodes[0].DaemonHost, "run", "-d", "--name", name, "--network", "plain",
		"-e", "reschedule:on-node-failure", "-e", "constraint:node=="+s.Nodes[0].Name, image, "tiny", "sleep")
}

// replaceAll restarts the daemons as another version, the leader last. So new and old managers lead
// nodes of the other version.
func (s *swarm) replaceAll(t *testing.T, exe string) {
	t.Helper()
	for _, n := range s.leaderLast(t) {
		ok := t.Run(n.Name+" becomes "+s.version(exe), func(t *testing.T) {
			replace(t, n.Daemon, exe)
			s.check(t)
			s.switchProtected(t)
		})
		if !ok {
			t.FailNow()
		}
	}
}

// start starts the released daemons, and joins them as managers.
func (s *swarm) start(t *testing.T) {
	t.Helper()
	s.UseProgram(s.released)
	must(t, s.Form(t.Context(), len(s.Nodes), harness.LongHeartbeat))
}

// leaderLast returns the nodes in the order in which they are to be replaced.
func (s *swarm) leaderLast(t *testing.T) []*harness.Node {
	t.Helper()
	leader := ""
	labtest.Eventually(t, waitTimeout, func() error {
		rows, err := s.TryDocker(s.Nodes[0].DaemonHost, "node", "ls", "--format", "{{.ManagerStatus}} {{.Hostname}}")
		for row := range strings.Lines(rows) {
			if name, found := strings.CutPrefix(strings.TrimSpace(row), "Leader "); found {
				leader = name
			}
		}
		if err == nil && leader == "" {
			err = errors.New("there is no leader")
		}
		return err
	})
	nodes := slices.Clone(s.Nodes)
	slices.SortStableFunc(nodes, func(a, b *harness.Node) int {
		switch leader {
		case a.Name:
			return 1
		case b.Name:
			return -1
		}
		return 0
	})
	return nodes
}

// deploy creates a stack, and waits until it runs. Its containers must stay as they are from then
// on.
func (s *swarm) deploy(t *testing.T, stack string) {
	t.Helper()
	s.DockerAt(t, s.Nodes[0].DaemonHost, "stack", "deploy", "--detach", "--resolve-image=never", "-c", "testdata/stack.yml", stack)
	s.stacks = append(s.stacks, stack)
	want := map[string]int{"web running": 3, "agent running": 3, "job exited": 2}
	labtest.Eventually(t, waitTimeout, func() error {
		s.before = s.containers(t)
		found := map[string]int{}
		for _, c := range s.before {
			if name, ours := strings.CutPrefix(c.Name, "/"+stack+"_"); ours {
				service, _, _ := strings.Cut(name, ".")
				found[service+" "+c.Status]++
			}
		}
		if !maps.Equal(found, want) {
			return fmt.Errorf("the stack has containers %v, want %v", found, want)
		}
		return nil
	})
	for i := range s.Nodes {
		s.DockerAt(t, s.Nodes[0].DaemonHost, "exec", fmt.Sprint(stack, "_web.", i+1), "tiny", "write", "/data/kept", "the data")
	}
}

// check checks that all containers are the same, with their data, and that the swarm can be changed.
func (s *swarm) check(t *testing.T) {
	t.Helper()
	for _, stack := range s.stacks {
		for i, n := range s.Nodes {
			s.waitForFiles(t, n, fmt.Sprint(stack, "_web.", i+1), "the data\na password\nthe settings", "/data/kept", "/run/secrets/password", "/settings")
			s.waitForList(t, n, stack+"_web")
		}
	}
	secret := s.newSecret(t)
	s.DockerAt(t, s.Nodes[1].DaemonHost, "service", "update", "--detach", "--no-resolve-image", "--secret-add", secret, "old_changing")
	s.waitForFiles(t, s.Nodes[2], "old_changing.1", secret, "/run/secrets/"+secret)
	if now := s.containers(t); !maps.Equal(now, s.before) {
		t.Errorf("containers were\n%v\nand are\n%v", s.before, now)
	}
}

// waitForList waits until docker ps on a node shows each replica of a service once, and their logs can be read.
func (s *swarm) waitForList(t *testing.T, from *harness.Node, service string) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, func() error {
		rows, err := s.TryDocker(from.DaemonHost, "ps", "--filter", "name="+service+".", "--format", "{{.ID}} {{.Status}}")
		if err != nil || strings.Count(rows, " Up ") != len(s.Nodes) {
			return errors.Join(err, fmt.Errorf("%s lists for %s:\n%s", from.Name, service, rows))
		}
		_, err = s.TryDocker(from.DaemonHost, "logs", strings.Fields(rows)[0])
		return err
	})
}

// newSecret creates a secret that contains its name, and returns that.
func (s *swarm) newSecret(t *testing.T) string {
	t.Helper()
	s.change++
	secret := fmt.Sprint("secret-", s.change)
	file := filepath.Join(s.Dir, secret)
	if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	s.DockerAt(t, s.Nodes[0].DaemonHost, "secret", "create", secret, file)
	return secret
}

// waitForFiles waits until a task, as seen from a node, has files with this content.
func (s *swarm) waitForFiles(t *testing.T, from *harness.Node, task, want string, files ...string) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, func() error {
		got, err := s.TryDocker(from.DaemonHost, append([]string{"exec", task, "tiny", "cat"}, files...)...)
		if err == nil && got != want {
			err = fmt.Errorf("%s has %q, want %q", task, got, want)
		}
		return err
	})
}

// containers returns the containers that must stay as they are, by ID.
func (s *swarm) containers(t *testing.T) map[string]container {
	t.Helper()
	all := s.testCluster.containers(t)
	maps.DeleteFunc(all, func(_ string, c container) bool {
		return strings.Contains(c.Name, "_changing.") || strings.HasPrefix(c.Name, "/protected_") ||
			strings.HasPrefix(c.Name, "/moving") // that is testManage's
	})
	return all
}

// backup writes a backup of the swarm, and returns its path.
func (s *swarm) backup(t *testing.T, exe string) string {
	t.Helper()
	file := filepath.Join(s.Dir, s.version(exe)+".backup")
	s.skep(t, lab.Hub, exe, "backup", "--state-dir", filepath.Join(s.Dir, s.Nodes[0].Name), "--key-file", s.key, file)
	return file
}

// restore starts a manager from a backup in place of the first node, and checks that the swarm's
// services and secrets are back.
func (s *swarm) restore(t *testing.T, exe, file string) {
	n, dir := s.Nodes[0], file+".restored"
	s.skep(t, n.Name, exe, "restore", "--state-dir", dir, "--key-file", s.key, "--advertise-addr", n.Addr.String(), file)
	n.Daemon.Exe = exe
	n.UseStateDir(dir)
	must(t, n.Start(t.Context()))
	labtest.Eventually(t, waitTimeout, func() error {
		_, err := s.TryDocker(n.DaemonHost, "service", "create", "--detach", "--no-resolve-image", "--name", "after", "--constraint", "node.role==manager", "--secret", "secret-1", image, "tiny", "sleep")
		return err
	})
	s.waitForFiles(t, n, "after.1", "secret-1", "/run/secrets/secret-1")
	s.DockerAt(t, n.DaemonHost, "service", "inspect", "old_web", "old_agent", "old_job")
	n.Daemon.Stop(t)
}

// requests is a client that sends requests until it is stopped.
type requests struct {
	stop   func() error
	output *bytes.Buffer
}

// startRequests requests the published port of a service from all nodes in turn.
func (s *swarm) startRequests(t *testing.T, service string) requests {
	t.Helper()
	port := s.DockerAt(t, s.Nodes[0].DaemonHost, "service", "inspect", "--format", "{{(index .Endpoint.Ports 0).PublishedPort}}", service)
	args := []string{"load", "10"}
	for _, n := range s.Nodes {
		args = append(args, "http://"+n.Addr.String()+":"+port+"/")
	}
	load := s.Lab.Command(context.Background(), lab.Hub, s.tiny, args...)
	r := requests{output: &bytes.Buffer{}}
	load.Stdout, load.Stderr = r.output, r.output
	in, err := load.StdinPipe()
	if err == nil {
		err = load.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	r.stop = sync.OnceValue(func() error { return errors.Join(in.Close(), load.Wait()) })
	t.Cleanup(func() { _ = r.stop() })
	return r
}

// checkNoFailures stops the client. One request in a thousand may fail, since other tests keep the
// machine busy.
func (r requests) checkNoFailures(t *testing.T) {
	t.Helper()
	err := r.stop()
	var sent, failed int
	if _, scanErr := fmt.Sscanf(r.output.String(), "asking\n%d asked, %d failed", &sent, &failed); err != nil || scanErr != nil || sent == 0 || failed*1000 > sent {
		t.Errorf("requests failed: %v\n%s", err, r.output)
	}
	t.Log(r.output)
}
