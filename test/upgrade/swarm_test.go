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
)

// node is a machine with skep daemon.
type node struct {
	*labtest.Process
	lab.Machine
	host string
}

// swarm is a swarm of three managers with a stack.
type swarm struct {
	*testCluster
	nodes  []*node
	stacks []string
	before map[string]container // those that must stay as they are, by ID
	change int                  // the number of the last change
}

// testSwarm upgrades a swarm node by node, and downgrades it again. What each version has created
// must outlive that.
func testSwarm(t *testing.T, c *testCluster) {
	s := &swarm{testCluster: c}
	s.start(t)
	s.docker(t, s.nodes[0].host, "network", "create", "-d", "overlay", "--attachable", "plain")
	s.runPlain(t, "plain")
	s.createWithData(t, "db", "db", 1)
	s.deploy(t, "old")
	s.check(t)
	oldBackup := s.backup(t, s.released)
	requests := s.startRequests(t, "old_web")
	s.replaceAll(t, s.new)
	// The released version must bear this record, after the downgrade and in a backup.
	s.waitForRecord(t, "db", s.places(t, 1, "db")["db.1"])
	s.runPlain(t, "recorded")
	// Releases before 0.2.0 have recorded nothing, so their container would no longer move.
	version, err := s.trySkep(s.nodes[0].Name, s.released, "version")
	if err != nil {
		t.Fatal(err)
	}
	isUnrecorded := strings.Contains(version, "0.1.0")
	labtest.Eventually(t, waitTimeout, func() error { // until the record has reached this manager
		got, err := s.tryDocker(s.nodes[0].host, "info", "--format", "{{.Warnings}}")
		if err == nil && (strings.Contains(got, `"plain"`) != isUnrecorded || strings.Contains(got, `"recorded"`)) {
			err = fmt.Errorf("docker info has the warnings %s", got)
		}
		return err
	})
	s.deploy(t, "new")
	newBackup := s.backup(t, s.new)
	s.replaceAll(t, s.released)
	requests.checkNoFailures(t)
	for _, n := range s.nodes {
		n.Stop(t)
	}
	t.Run("the new version restores a backup of the released one", func(t *testing.T) { s.restore(t, s.new, oldBackup) })
	t.Run("the released version restores a backup of the new one", func(t *testing.T) { s.restore(t, s.released, newBackup) })
}

// runPlain runs a container that asks to be rescheduled. Its constraint keeps it in place when a
// busy machine restarts a daemon slowly.
func (s *swarm) runPlain(t *testing.T, name string) {
	t.Helper()
	s.docker(t, s.nodes[0].host, "run", "-d", "--name", name, "--network", "plain",
		"-e", "reschedule:on-node-failure", "-e", "constraint:node=="+s.nodes[0].Name, image, "tiny", "sleep")
}

// replaceAll restarts the daemons as another version, the leader last. So new and old managers lead
// nodes of the other version.
func (s *swarm) replaceAll(t *testing.T, exe string) {
	t.Helper()
	for _, n := range s.leaderLast(t) {
		ok := t.Run(n.Name+" becomes "+s.version(exe), func(t *testing.T) {
			replace(t, n.Process, exe)
			s.check(t)
		})
		if !ok {
			t.FailNow()
		}
	}
}

// start starts the released daemons, and joins them as managers.
func (s *swarm) start(t *testing.T) {
	t.Helper()
	s.startDaemons(t, s.released, func(machine string) []string {
		return []string{"--state-dir", filepath.Join(s.dir, machine)}
	})
	// A busy machine may restart a daemon so slowly that its node would be down.
	s.join(t, "manager", "--dispatcher-heartbeat=30s")
}

// startDaemons starts a daemon on each machine, and waits until all answer.
func (s *swarm) startDaemons(t *testing.T, exe string, flagsOf func(machine string) []string) {
	t.Helper()
	for _, m := range s.lab.Machines() {
		n := &node{Machine: m, host: "unix://" + filepath.Join(s.dir, m.Name+".sock")}
		args := append([]string{"daemon", "-H", n.host}, flagsOf(m.Name)...)
		n.Process = s.process(t, m.Name, m.Name, exe, args...)
		n.Start(t)
		s.nodes = append(s.nodes, n)
	}
	for _, n := range s.nodes {
		labtest.Eventually(t, waitTimeout, func() error { return labtest.Get(n.host, "/_ping", nil) })
	}
}

// join creates a swarm on the first node, and joins the other nodes with a role.
func (s *swarm) join(t *testing.T, role string, initFlags ...string) {
	t.Helper()
	first := s.nodes[0]
	s.docker(t, first.host, append([]string{"swarm", "init", "--advertise-addr", first.Addr.String()}, initFlags...)...)
	token := s.docker(t, first.host, "swarm", "join-token", "-q", role)
	for _, n := range s.nodes[1:] {
		s.docker(t, n.host, "swarm", "join", "--advertise-addr", n.Addr.String(), "--token", token, first.Addr.String()+":2377")
	}
}

// leaderLast returns the nodes in the order in which they are to be replaced.
func (s *swarm) leaderLast(t *testing.T) []*node {
	t.Helper()
	leader := ""
	labtest.Eventually(t, waitTimeout, func() error {
		rows, err := s.tryDocker(s.nodes[0].host, "node", "ls", "--format", "{{.ManagerStatus}} {{.Hostname}}")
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
	nodes := slices.Clone(s.nodes)
	slices.SortStableFunc(nodes, func(a, b *node) int {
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
	s.docker(t, s.nodes[0].host, "stack", "deploy", "--detach", "--resolve-image=never", "-c", "testdata/stack.yml", stack)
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
	for i := range s.nodes {
		s.docker(t, s.nodes[0].host, "exec", fmt.Sprint(stack, "_web.", i+1), "tiny", "write", "/data/kept", "the data")
	}
}

// check checks that all containers are the same, with their data, and that the swarm can be changed.
func (s *swarm) check(t *testing.T) {
	t.Helper()
	for _, stack := range s.stacks {
		for i, n := range s.nodes {
			s.waitForFiles(t, n, fmt.Sprint(stack, "_web.", i+1), "the data\na password\nthe settings", "/data/kept", "/run/secrets/password", "/settings")
			s.waitForList(t, n, stack+"_web")
		}
	}
	secret := s.newSecret(t)
	s.docker(t, s.nodes[1].host, "service", "update", "--detach", "--no-resolve-image", "--secret-add", secret, "old_changing")
	s.waitForFiles(t, s.nodes[2], "old_changing.1", secret, "/run/secrets/"+secret)
	if now := s.containers(t); !maps.Equal(now, s.before) {
		t.Errorf("containers were\n%v\nand are\n%v", s.before, now)
	}
}

// waitForList waits until docker ps on a node shows each replica of a service once, and their logs can be read.
func (s *swarm) waitForList(t *testing.T, from *node, service string) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, func() error {
		rows, err := s.tryDocker(from.host, "ps", "--filter", "name="+service+".", "--format", "{{.ID}} {{.Status}}")
		if err != nil || strings.Count(rows, " Up ") != len(s.nodes) {
			return errors.Join(err, fmt.Errorf("%s lists for %s:\n%s", from.Name, service, rows))
		}
		_, err = s.tryDocker(from.host, "logs", strings.Fields(rows)[0])
		return err
	})
}

// newSecret creates a secret that contains its name, and returns that.
func (s *swarm) newSecret(t *testing.T) string {
	t.Helper()
	s.change++
	secret := fmt.Sprint("secret-", s.change)
	file := filepath.Join(s.dir, secret)
	if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	s.docker(t, s.nodes[0].host, "secret", "create", secret, file)
	return secret
}

// waitForFiles waits until a task, as seen from a node, has files with this content.
func (s *swarm) waitForFiles(t *testing.T, from *node, task, want string, files ...string) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, func() error {
		got, err := s.tryDocker(from.host, append([]string{"exec", task, "tiny", "cat"}, files...)...)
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
		return strings.Contains(c.Name, "_changing.") || strings.HasPrefix(c.Name, "/moving") // the latter is testManage's
	})
	return all
}

// backup writes a backup of the swarm, and returns its path.
func (s *swarm) backup(t *testing.T, exe string) string {
	t.Helper()
	file := filepath.Join(s.dir, s.version(exe)+".backup")
	s.skep(t, lab.Hub, exe, "backup", "--state-dir", filepath.Join(s.dir, s.nodes[0].Name), "--key-file", s.key, file)
	return file
}

// restore starts a manager from a backup in place of the first node, and checks that the swarm's
// services and secrets are back.
func (s *swarm) restore(t *testing.T, exe, file string) {
	n, dir := s.nodes[0], file+".restored"
	s.skep(t, n.Name, exe, "restore", "--state-dir", dir, "--key-file", s.key, "--advertise-addr", n.Addr.String(), file)
	p := s.process(t, n.Name, filepath.Base(dir), exe, "daemon", "--state-dir", dir, "-H", n.host)
	p.Start(t)
	labtest.Eventually(t, waitTimeout, func() error {
		_, err := s.tryDocker(n.host, "service", "create", "--detach", "--no-resolve-image", "--name", "after", "--constraint", "node.role==manager", "--secret", "secret-1", image, "tiny", "sleep")
		return err
	})
	s.waitForFiles(t, n, "after.1", "secret-1", "/run/secrets/secret-1")
	s.docker(t, n.host, "service", "inspect", "old_web", "old_agent", "old_job")
	p.Stop(t)
}

// requests is a client that sends requests until it is stopped.
type requests struct {
	stop   func() error
	output *bytes.Buffer
}

// startRequests requests the published port of a service from all nodes in turn.
func (s *swarm) startRequests(t *testing.T, service string) requests {
	t.Helper()
	port := s.docker(t, s.nodes[0].host, "service", "inspect", "--format", "{{(index .Endpoint.Ports 0).PublishedPort}}", service)
	args := []string{"load", "10"}
	for _, n := range s.nodes {
		args = append(args, "http://"+n.Addr.String()+":"+port+"/")
	}
	load := s.lab.Command(context.Background(), lab.Hub, s.tiny, args...)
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
