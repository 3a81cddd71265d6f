//go:build linux

package swarm_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/testing/longtest"
)

// containerCommands lists the commands that must work on containers of every node,
// through every manager.
var containerCommands = []struct {
	command string
	do      func(from *node, cli labtest.CLI, container, dir string) error
}{
	{"ps", func(from *node, cli labtest.CLI, c, _ string) error {
		return checkOutput(from.dockerWith(cli, "", "ps", "--filter", "name="+c, "--format", "{{.Names}}"), c)
	}},
	{"inspect", func(from *node, cli labtest.CLI, c, _ string) error {
		return checkOutput(from.dockerWith(cli, "", "inspect", "--format", "{{.Name}}", c), "/"+c)
	}},
	{"exec", func(from *node, cli labtest.CLI, c, _ string) error {
		return checkOutput(from.dockerWith(cli, "over there", "exec", "-i", c, "tiny", "cat"), "over there")
	}},
	{"run, attach, wait", func(from *node, cli labtest.CLI, c, _ string) error {
		there := "constraint:node==" + strings.TrimPrefix(c, "on-")
		return checkOutput(from.dockerWith(cli, "attached", "run", "--rm", "-i", "-e", there, image, "tiny", "cat"), "attached")
	}},
	{"logs", func(from *node, cli labtest.CLI, c, _ string) error {
		return checkOutput(from.dockerWith(cli, "", "logs", "--tail", "1", c), "tick")
	}},
	{"cp", func(from *node, cli labtest.CLI, c, dir string) error {
		there, back := filepath.Join(dir, from.name+c), filepath.Join(dir, from.name+c+".back")
		if err := os.WriteFile(there, []byte(c), 0o600); err != nil {
			return err
		}
		if err := errors.Join(from.dockerWith(cli, "", "cp", there, c+":/f").asError(), from.dockerWith(cli, "", "cp", c+":/f", back).asError()); err != nil {
			return err
		}
		text, err := os.ReadFile(back)
		if err == nil && string(text) != c {
			err = fmt.Errorf("came back as %q", text)
		}
		return err
	}},
	{"diff", func(from *node, cli labtest.CLI, c, _ string) error {
		return checkOutput(from.dockerWith(cli, "", "diff", c), "/f")
	}},
	{"top", func(from *node, cli labtest.CLI, c, _ string) error {
		return checkOutput(from.dockerWith(cli, "", "top", c), "tiny tick")
	}},
	{"stats", func(from *node, cli labtest.CLI, c, _ string) error {
		return checkOutput(from.dockerWith(cli, "", "stats", "--no-stream", "--format", "{{.Name}}", c), c)
	}},
}

func checkOutput(r result, want string) error {
	if err := r.asError(); err != nil {
		return err
	}
	if !strings.Contains(r.out, want) {
		return fmt.Errorf("%q is not in\n%s", want, r)
	}
	return nil
}

// testContainerCommands runs the first commands of the table on a container of each
// node. Managers take turns, so that each runs every command and reaches every node.
func testContainerCommands(t *testing.T, cli labtest.CLI, managers, nodes []*node, first int) {
	t.Helper()
	dir := t.TempDir()
	for r, row := range containerCommands[:first] {
		var asking sync.WaitGroup
		for i, on := range nodes {
			from := managers[(i+r)%len(managers)]
			asking.Go(func() {
				if err := row.do(from, cli, "on-"+on.name, dir); err != nil {
					t.Errorf("%s from %s on %s: %v", row.command, from.name, on.name, err)
				}
			})
		}
		asking.Wait()
	}
}

// TestOneAPI uses a swarm of three managers and a worker as one engine.
func TestOneAPI(t *testing.T) {
	s := newCluster(t, 4, image)
	nodes := make([]*node, 4)
	for i := range nodes {
		nodes[i] = s.newNode(t, i+1)
	}
	n1, n2, n3 := nodes[0], nodes[1], nodes[2]
	managers := nodes[:3]
	cli := s.clis[0]
	n1.docker("swarm", "init", "--advertise-addr", n1.addr).ok(t)
	for i, n := range nodes[1:] {
		n.join(t, n1, []string{"manager", "manager", "worker"}[i])
	}
	w := serviceTest{testCluster: s, mgr: n2, nodes: nodes}
	w.service(t, cli, "web", "--replicas", "2", "--reserve-memory", "16m", image, "tiny", "tick")
	w.waitForTasks(t, "web", 2)

	step := func(sentence string, do func(t *testing.T)) {
		if t.Failed() {
			return // later steps depend on this one
		}
		t.Run(sentence, do)
	}
	step("docker run on each node through each manager", func(t *testing.T) {
		for i, n := range nodes {
			managers[i%3].docker("run", "-d", "--name", "on-"+n.name, "-e", "constraint:node=="+n.name, image, "tiny", "tick").ok(t)
		}
		for _, n := range nodes {
			if got := n.engine("ps", "--filter", "name=on-", "--format", "{{.Names}}").ok(t); got != "on-"+n.name {
				t.Errorf("%s runs %q", n.name, got)
			}
		}
	})
	step("every command through every manager", func(t *testing.T) {
		testContainerCommands(t, cli, managers, nodes, len(containerCommands))
	})
	step("tasks can be addressed by name", func(t *testing.T) {
		id := n1.docker("service", "ps", "-q", "--no-trunc", "--filter", "name=web.2", "web").ok(t)
		for _, from := range managers {
			from.docker("exec", "web.1", "tiny", "echo", "inside").wantOutput(t, "inside")
			for _, ref := range []string{"web.2", id, id[:12]} {
				from.docker("inspect", "--format", "{{.Name}}", ref).wantOutput(t, "/web.2."+id)
			}
			from.docker("ps").wantOutput(t, "web.1.", "web.2.", "on-n4")
		}
		n3.docker("rm", "web.1").wantError(t, "docker service update")
		n3.docker("rename", "web.1", "mine").wantError(t, "docker service update")
		n3.docker("update", "--memory", "64m", "--memory-swap", "64m", "web.1").wantError(t, "docker service update")
		n3.docker("rm", "-f", "web.1").ok(t)
		w.waitForTasks(t, "web", 2) // the service has started a replacement
	})
	step("containers and tasks share port reservations", func(t *testing.T) { w.portReservations(t, cli) })
	step("images, volumes and disk usage", func(t *testing.T) { w.images(t, cli) })
	step("docker-compose", func(t *testing.T) { n3.compose(t) })
	step("events of all nodes", func(t *testing.T) {
		events := n2.follow(t, cli, "events", "--filter", "container=on-n4", "--filter", "event=kill", "--format", "{{.Action}} {{.Actor.Attributes.name}}")
		eventually(t, func() error { // until the event stream is open
			n3.docker("kill", "-s", "WINCH", "on-n4").ok(t)
			select {
			case line := <-events.lines:
				if line != "kill on-n4" {
					t.Errorf("got %q", line)
				}
				return nil
			default:
				return errors.New("no event received")
			}
		})
	})
	step("info counts all nodes", func(t *testing.T) {
		n3.docker("info", "--format", "{{.ContainersRunning}} {{.Swarm.Managers}}").wantOutput(t, "6 3")
	})
	step("while the leader is down", func(t *testing.T) {
		leader, others := leaderOf(t, managers...)
		leader.kill(t)
		left := slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return n == leader })
		testContainerCommands(t, cli, others, left, 4)
		leader.start(t)
		// Its first answer is about all nodes.
		leader.docker("ps", "--format", "{{.Names}}").wantOutput(t, "on-n1", "on-n2", "on-n3", "on-n4")
		eventually(t, func() error { return leader.docker("exec", "on-n4", "tiny", "echo").asError() })
	})
	step("a drained node accepts no containers from docker run", func(t *testing.T) {
		n1.docker("node", "update", "--availability", "drain", "n4").ok(t)
		eventually(t, func() error {
			r := n2.docker("create", "-e", "constraint:node==n4", image)
			if r.code == 0 {
				n2.docker("rm", r.out).ok(t)
				return errors.New("n4 still accepts containers")
			}
			return nil
		})
		n2.docker("exec", "on-n4", "tiny", "echo", "still here").wantOutput(t, "still here")
		n1.docker("node", "update", "--availability", "active", "n4").ok(t)
	})
	step("a container is rescheduled when its engine fails", func(t *testing.T) {
		n2.docker("run", "-d", "--name", "mover", "-e", "reschedule:on-node-failure", "-e", "constraint:node==/n[34]/", image, "tiny", "tick").ok(t)
		at := func() string { return n3.docker("inspect", "--format", "{{.Node.Name}}", "mover").out }
		before := at()
		if err := s.Lab.Kill(t.Context(), before); err != nil {
			t.Fatal(err)
		}
		eventually(t, func() error {
			if now := at(); now == before || now == "" {
				return fmt.Errorf("it is on %q", now)
			}
			return n3.docker("exec", "mover", "tiny", "echo").asError()
		})
		if err := s.Lab.Start(t.Context(), before); err != nil {
			t.Fatal(err)
		}
		eventually(t, func() error { return n1.docker("start", "on-"+before).asError() }) // it stopped with its engine
		// The returned engine still has its copy until the leader has removed it. The name is ambiguous meanwhile.
		eventually(t, func() error { return n1.docker("inspect", "mover").asError() })
		n1.docker("rm", "-f", "mover").ok(t)
	})
	step("the audit logs name users and requests, and contain no secrets", func(t *testing.T) {
		var all string
		for _, n := range managers {
			text, err := os.ReadFile(filepath.Join(n.state, "audit.log"))
			if err != nil {
				t.Fatal(err)
			}
			all += string(text)
		}
		for _, want := range []string{`"user":"uid 0"`, `"settings":"role=worker availability=drain"`, `"node":"n4"`, "/exec", `"path":"/containers/create"`, `"status":201`} {
			if !strings.Contains(all, want) {
				t.Errorf("%s is not in the audit logs", want)
			}
		}
		if strings.Contains(all, "over there") || strings.Contains(all, "constraint") {
			t.Error("the audit logs contain request bodies")
		}
	})
}

// portReservations checks that a port reserved by a container blocks a task, and that
// one reserved by a task blocks a container.
func (w serviceTest) portReservations(t *testing.T, cli labtest.CLI) {
	w.mgr.docker("run", "-d", "--name", "door", "-p", "8099:80", "-e", "constraint:node==n4", image, "tiny", "tick").ok(t)
	w.service(t, cli, "port", "--publish", "published=8099,target=80,mode=host", "--constraint", "node.hostname==n4", image, "tiny", "tick")
	eventually(t, func() error {
		return checkOutput(w.mgr.docker("service", "ps", "--no-trunc", "--format", "{{.CurrentState}} {{.Error}}", "port"), "host-mode port already in use on 1 node")
	})
	w.mgr.docker("rm", "-f", "door").ok(t)
	w.waitForTasks(t, "port", 1)
	eventually(t, func() error { // managers learn of the reservation asynchronously
		r := w.mgr.docker("create", "-p", "8099:80", "-e", "constraint:node==n4", image)
		if r.code == 0 {
			w.mgr.docker("rm", r.out).ok(t)
			return errors.New("a container got a port that a task has reserved")
		}
		return checkOutput(result{out: r.err}, "8099")
	})
}

// images distributes images from node to node, because there is no registry.
func (w serviceTest) images(t *testing.T, cli labtest.CLI) {
	n1, n3 := w.nodes[0], w.nodes[2]
	w.mgr.docker("commit", "on-n4", "special:1").ok(t) // on a worker
	eventually(t, func() error { return n1.docker("image", "inspect", "special:1").asError() })
	w.service(t, cli, "special", "--constraint", "node.hostname==n3", "special:1", "tiny", "tick")
	w.waitForTasks(t, "special", 1)
	n3.engine("image", "inspect", "special:1").wantError(t, "No such image") // the image was transferred by ID, without its tags

	copied := exec.Command(w.Exe, "image", "copy", "-H", w.mgr.host, "--to", "n3", "special:1")
	if out, err := copied.CombinedOutput(); err != nil {
		t.Fatalf("skep image copy: %v\n%s", err, out)
	}
	n3.engine("run", "--rm", "special:1", "tiny", "echo", "copied").wantOutput(t, "copied")
	if out, err := exec.Command(w.Exe, "image", "copy", "-H", w.mgr.host, "nowhere:1").CombinedOutput(); err == nil || !strings.Contains(string(out), "No such image: nowhere:1") {
		t.Errorf("skep image copy of a missing image: %v\n%s", err, out)
	}

	for _, n := range w.nodes {
		w.mgr.docker("volume", "create", n.name+"/data").ok(t)
	}
	w.mgr.docker("volume", "ls").wantOutput(t, "data")
	w.mgr.docker("system", "df").wantOutput(t, "Images", "Local Volumes")
	w.mgr.docker("volume", "prune", "-f").ok(t)
}

const composeFile = `version: "2.4"
services:
  web:
    image: tiny:1
    command: tiny serve
    depends_on: [db]
    ports: ["8088:80"]
  db:
    image: tiny:1
    command: tiny tick
    volumes: ["data:/data"]
volumes:
  data:
`

// compose starts and removes a project with the distribution's docker-compose.
func (n *node) compose(t *testing.T) {
	longtest.Only(t) // the usual run has test/clients
	exe, err := exec.LookPath("docker-compose")
	if err != nil {
		t.Skipf("this distribution has no docker-compose: %v", err)
	}
	dir := filepath.Join(t.TempDir(), "project")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "docker-compose.yml"), []byte(composeFile), 0o600)); err != nil {
		t.Fatal(err)
	}
	run := func(args ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
		defer cancel()
		cmd := n.command(ctx, labtest.CLI{Path: exe}, args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("docker-compose %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return string(out)
	}
	run("up", "-d")
	if out := run("ps"); !strings.Contains(out, "Up") || !strings.Contains(out, "project") {
		t.Errorf("docker-compose ps: %s", out)
	}
	run("up", "-d") // a second time changes nothing
	if out := run("exec", "-T", "db", "tiny", "get", "http://web/"); !strings.Contains(out, "hello from") {
		t.Errorf("one service does not reach the other: %s", out)
	}
	run("down", "-v")
	if left := n.docker("ps", "-aq", "--filter", "label=com.docker.compose.project=project").ok(t); left != "" {
		t.Errorf("docker-compose down has left %s", left)
	}
}

// TestOneAPI_nodesLimitAccess checks that each node limits what managers may do
// with its engine, and that stock engines are reached at the address in their
// node label.
func TestOneAPI_nodesLimitAccess(t *testing.T) {
	s := newClusterWith(t, 4, lab.Config{DockerdFlags: labtest.NoFirewall()}, image)
	n1, n2, n3, n4 := s.newNode(t, 1), s.newNode(t, 2, "--engine-api", "read"), s.newNode(t, 3, "--no-engine-api"), s.newStockNode(4)
	n1.docker("swarm", "init", "--advertise-addr", n1.addr).ok(t)
	for _, n := range []*node{n2, n3, n4} {
		n.join(t, n1, "worker")
		n.engine("run", "-d", "--name", "on-"+n.name, image, "tiny", "tick").ok(t)
	}
	names := func() result { return n1.docker("ps", "--format", "{{.Names}}") }
	eventually(t, func() error { return checkOutput(names(), "on-n2") })
	n1.docker("logs", "on-n2").wantOutput(t, "tick")
	n1.docker("exec", "on-n2", "tiny", "echo").wantError(t, "lets managers have read access")
	n1.docker("create", "-e", "constraint:node==n2", image).wantError(t, "")
	out, err := exec.Command(s.Exe, "net", "doctor", "-H", n1.host, "--node", "n2", "--mend").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "lets managers have read access") {
		t.Errorf("net doctor --mend: %v, %s", err, out)
	}
	n1.docker("kill", "on-n3").wantError(t, "No such container")
	for _, n := range []*node{n1, n2} {
		n.wantAudited(t, `"outcome":"denied"`, `"object":"exec"`)
	}
	n3.wantAudited(t, `"path":"/swarm/join"`, `"outcome":"ok"`)
	if got := names().out; got != "on-n2" {
		t.Errorf("docker ps shows\n%s", got)
	}
	info := n1.docker("info")
	if all := info.out + info.err; !strings.Contains(all, "The containers of node n3 are not shown: it does not allow managers") || !strings.Contains(all, "--label-add skep.engine=tcp://HOST:PORT n4") {
		t.Errorf("info does not say what is missing:\n%s", info)
	}
	n1.docker("node", "update", "--label-add", "skep.engine=tcp://"+n4.addr+":2375", "n4").ok(t)
	eventually(t, func() error { return checkOutput(names(), "on-n4") })
	n1.docker("exec", "on-n4", "tiny", "echo", "a stock engine").wantOutput(t, "a stock engine")
}
