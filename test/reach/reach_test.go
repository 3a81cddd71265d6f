//go:build linux

package reach_test

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/clienttest"
)

// commands has a row for each command that reaches a task or its data. Each row must check content that only the
// right task has, and leave the task running.
var commands = []struct {
	name string
	test func(*testing.T, clienttest.Client, *task)
}{
	{"docker exec", func(t *testing.T, c clienttest.Client, to *task) {
		c.Docker(t, "exec", "-i", to.replica, "tiny", "cat", markFile, "/dev/stdin").Input("input").Want(to.mark + "input")
	}},
	{"docker cp from", func(t *testing.T, c clienttest.Client, to *task) {
		c.Docker(t, "cp", to.replica+":"+markFile, "-").WantFile("mark", to.mark)
	}},
	{"docker cp to", func(t *testing.T, c clienttest.Client, to *task) {
		file := filepath.Join(t.TempDir(), "copied")
		text := rand.Text()
		must(t, os.WriteFile(file, []byte(text), 0o600))
		c.Docker(t, "cp", file, to.replica+":/data").Output()
		to.node.wantFile(t, to.volume, "copied", text)
	}},
	{"docker logs", func(t *testing.T, c clienttest.Client, to *task) {
		c.Docker(t, "logs", to.replica).Want("serving on :" + to.port)
	}},
	{"logs", func(t *testing.T, c clienttest.Client, to *task) {
		c.Skep(t, "logs", to.service).Want("serving on :" + to.port)
	}},
	{"logs --follow", func(t *testing.T, c clienttest.Client, to *task) {
		logs := c.Skep(t, "logs", "--follow", to.service).Start()
		text := rand.Text()
		logs.Await("serving on :" + to.port)
		to.write(t, "/proc/1/fd/1", text)
		logs.Await(text)
	}},
	{"run", func(t *testing.T, c clienttest.Client, to *task) {
		c.Skep(t, "run", to.service, "cat", markFile, "/dev/stdin").Input("input").Want(to.mark + "input")
	}},
	{"exec", func(t *testing.T, c clienttest.Client, to *task) {
		c.Skep(t, "exec", to.service, "tiny", "cat", markFile, "/dev/stdin").Input("input").Want(to.mark + "input")
	}},
	{"ps", func(t *testing.T, c clienttest.Client, to *task) {
		c.Skep(t, "ps", to.service).Want(to.node.Name + ".1 +" + to.node.Name + " +" + image + " +running")
	}},
	{"forward", func(t *testing.T, c clienttest.Client, to *task) {
		c.WantForwarded(t, to.service, to.port, "hello from task-on-"+to.node.Name)
	}},
	{"volume export", func(t *testing.T, c clienttest.Client, to *task) {
		c.Skep(t, "volume", "export", to.volume).WantFile("mark", to.mark)
	}},
	{"volume import", func(t *testing.T, c clienttest.Client, to *task) {
		text := rand.Text()
		c.Skep(t, "volume", "import", "--yes", to.idleVolume).Input(clienttest.Archive(t, "imported", text)).Output()
		to.node.wantFile(t, to.idleVolume, "imported", text)
	}},
	{"volume --stack", func(t *testing.T, c clienttest.Client, to *task) {
		flag := "--stack=" + to.node.idleStack()
		archive := c.Skep(t, "volume", "export", flag).Output()
		c.Skep(t, "volume", "import", "--yes", flag).Input(archive).Want("(?s)Imported " + to.idleVolume + " on " + to.node.Name + ".*")
		c.Skep(t, "volume", "failover", "--yes", flag).Want("(?s)No data .* is lost.*")
	}},
}

func TestCommands_reachEachTaskThroughEachManagerAndTransport(t *testing.T) {
	s := newSwarm(t)
	leader := s.nodes[0]
	follower := s.nodes[1]
	worker := s.nodes[2]
	atLeader := s.transports(t, leader)
	onLeader := s.startTask(t, leader)
	testCommands(t, "one machine", atLeader, onLeader)

	must(t, s.Join(follower.Node, "manager"))
	must(t, s.Join(worker.Node, "worker"))
	atFollower := s.transports(t, follower)
	onFollower := s.startTask(t, follower)
	onWorker := s.startTask(t, worker)
	for _, manager := range []*node{leader, follower} {
		manager.awaitTasks(t, onLeader, onFollower, onWorker)
	}
	testCommands(t, "follower to itself", atFollower, onFollower)
	testCommands(t, "follower to leader", atFollower, onLeader)
	testCommands(t, "follower to worker", atFollower, onWorker)
	testCommands(t, "leader to follower", atLeader, onFollower) // "one machine" was the leader to itself
	testCommands(t, "leader to worker", atLeader, onWorker)
	t.Run("ui", func(t *testing.T) { testUI(t, atFollower, onWorker) })
	t.Run("snapshots", func(t *testing.T) { testSnapshots(t, atFollower, onWorker) })
	t.Run("stacks", func(t *testing.T) { testStackCommands(t, atFollower, onLeader, onFollower, onWorker) })
}

// testStackCommands has the commands that end tasks, which a row of commands must not do. Each transport gets a task of its own.
func testStackCommands(t *testing.T, transports []transport, tasks ...*task) {
	for i, via := range transports {
		c := via.client
		to := tasks[i]
		c.Skep(t, "stop", to.service).Output()
		wantContainers(t, to.node, to.service, 0)
		c.Skep(t, "start", to.service).Output()
		started := wantContainers(t, to.node, to.service, 1)
		c.Skep(t, "restart", to.service).Output()
		if restarted := wantContainers(t, to.node, to.service, 1); restarted[0] == started[0] {
			t.Errorf("%s: the container %s still runs after a restart", via.name, started[0])
		}
		c.Skep(t, "exec", to.service, "tiny", "cat", markFile).Want(to.mark)
		status, err := c.Command(t.Context(), c.Exe, "status", stack).Output() // a slow node or a full disk would give the status 1
		if !regexp.MustCompile(`(?m)^` + to.node.Name + ` +1/1\?? +` + to.node.Name).Match(status) {
			t.Errorf("%s: skep status: %v\n%s", via.name, err, status)
		}
		c.Skep(t, "down", "--volumes", "--yes", "--stack", to.node.idleStack()).Output()
		if volumes := to.node.swarm.DockerAt(t, to.node.Host(), "volume", "ls", "--quiet"); volumes != to.volume {
			t.Errorf("%s: %s has the volumes %q, want only %s", via.name, to.node.Name, volumes, to.volume)
		}
	}
}

// wantContainers returns the IDs of the running containers of a service, as the node's engine lists them right now.
func wantContainers(t *testing.T, n *node, service string, count int) []string {
	t.Helper()
	ids := strings.Fields(n.swarm.DockerAt(t, n.Host(), "ps", "--quiet", "--filter", "label=com.docker.swarm.service.name="+service))
	if len(ids) != count {
		t.Fatalf("%s runs the containers %q of %s, want %d", n.Name, ids, service, count)
	}
	return ids
}

// testSnapshots is no row of commands, since restic needs seconds of processor time for each.
func testSnapshots(t *testing.T, transports []transport, to *task) {
	labtest.Program(t, "restic")
	admin := transports[0].client
	dir := to.node.swarm.Dir
	name := to.node.idleStack()
	write := func(text string) {
		admin.Skep(t, "volume", "import", "--yes", to.idleVolume).Input(clienttest.Archive(t, "saved", text)).Output()
	}
	write("before")
	for _, other := range to.node.swarm.nodes {
		for _, service := range []string{stack + "_" + other.Name, other.idleStack() + "_data"} {
			if service != to.idleVolume {
				admin.Docker(t, "service", "update", "--detach", "--label-add", "skep.snapshot=false", service).Output()
			}
		}
	}
	must(t, os.WriteFile(filepath.Join(dir, "password"), []byte("secret"), 0o600))
	admin.Skep(t, "snapshot", "setup", "--password-file", filepath.Join(dir, "password"), filepath.Join(dir, "repository")).Output()
	for _, via := range transports[1:] {
		write("after")
		via.client.Skep(t, "snapshot", "restore", "--yes", name).Want("(?s).*The stack " + name + " is restored. Scaled to 0.*")
		to.node.wantFile(t, to.idleVolume, "saved", "before")
		via.client.Skep(t, "snapshot", "export", name, to.idleVolume, "saved").Want("(?s).*before.*")
	}
	admin.Skep(t, "history", name).Want("(?s).* ok +restore " + to.idleVolume + " .snapshot .*returns to deploy 1.*")
}

func testCommands(t *testing.T, name string, transports []transport, to *task) {
	for _, via := range transports {
		for _, command := range commands {
			t.Run(name+"/"+via.name+"/"+command.name, func(t *testing.T) { command.test(t, via.client, to) })
		}
	}
}
