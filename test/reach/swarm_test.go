//go:build linux

package reach_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/clienttest"
	"github.com/skep/skep/test/programs"
	"github.com/skep/skep/test/users/usertest"
)

const (
	image    = "tiny:1"
	stack    = "shop"
	markFile = "/data/mark"
)

// swarm is three machines with skep daemon.
type swarm struct {
	lab   *lab.Lab
	exe   string
	dir   string // its path is short enough for unix sockets
	cli   labtest.CLI
	nodes []*node
}

type node struct {
	lab.Machine
	swarm  *swarm
	socket string // of skep daemon, in the form of DOCKER_HOST
}

// task is the only task of a service. No two tasks have the same mark or port.
type task struct {
	node             *node
	service, replica string
	container        string
	port             string // of its HTTP server
	mark             string // the content of markFile
	volume           string // mounted at /data
	idleVolume       string // on the same node, of a service without replicas
}

// newSwarm returns a swarm that only the first machine has joined.
func newSwarm(t *testing.T) *swarm {
	t.Helper()
	labtest.Skip(t)
	t.Setenv("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE", "1")
	s := &swarm{exe: labtest.Binary(t), cli: labtest.CLI{Path: labtest.Program(t, "docker")}}
	s.lab = labtest.Up(t, lab.Config{
		Exe: programs.LabHelper(t), Images: []string{programs.TinyImage(t, image)}, DockerdFlags: labtest.NoFirewall(),
	}, 3)
	s.dir = filepath.Join(s.lab.Dir(), "skep")
	must(t, os.Mkdir(s.dir, 0o700))
	for _, m := range s.lab.Machines() {
		state := filepath.Join(s.dir, m.Name)
		n := &node{Machine: m, swarm: s, socket: "unix://" + state + ".sock"}
		n.start(t, s.exe, "daemon", "--state-dir", state, "-H", n.socket, usertest.ListenFlag)
		eventually(t, func() error { return labtest.Get(n.socket, "/_ping", nil) })
		s.nodes = append(s.nodes, n)
	}
	// On a busy machine, a node might miss shorter heartbeats.
	s.docker(t, s.nodes[0].socket, "swarm", "init", "--advertise-addr", s.nodes[0].Addr.String(), "--dispatcher-heartbeat=30s")
	return s
}

func (s *swarm) join(t *testing.T, n *node, role string) {
	t.Helper()
	token := s.docker(t, s.nodes[0].socket, "swarm", "join-token", "-q", role)
	s.docker(t, n.socket, "swarm", "join", "--advertise-addr", n.Addr.String(), "--token", token, s.nodes[0].Addr.String())
}

func (s *swarm) startTask(t *testing.T, n *node) *task {
	t.Helper()
	name := stack + "_" + n.Name
	manager := s.nodes[0]
	to := &task{
		node: n, service: name, replica: name + ".1", port: "800" + strings.TrimPrefix(n.Name, "n"),
		mark: rand.Text() + "\n", volume: name, idleVolume: n.idleStack() + "_data",
	}
	for service, namespace := range map[string]string{to.volume: stack, to.idleVolume: n.idleStack()} {
		s.docker(t, manager.socket, "service", "create", "--detach", "--name", service, "--hostname", "task-on-{{.Node.Hostname}}",
			"--label", "com.docker.stack.namespace="+namespace, "--constraint", "node.hostname=="+n.Name,
			"--mount", "src="+service+",dst=/data,volume-label=com.docker.stack.namespace="+namespace,
			"--entrypoint", "/bin/tiny", image, "serve", ":"+to.port)
	}
	n.awaitContainers(t, 2)
	s.docker(t, manager.socket, "service", "scale", "--detach", to.idleVolume+"=0")
	to.container = n.awaitContainers(t, 1)[0].ID
	to.write(t, markFile, strings.TrimSpace(to.mark))
	manager.awaitTasks(t, to)
	return to
}

// idleStack returns the stack that has only the node's task.idleVolume.
func (n *node) idleStack() string { return "idle-" + n.Name }

// write writes a line to a file of the task, without skep.
func (to *task) write(t *testing.T, file, line string) {
	t.Helper()
	to.node.swarm.docker(t, to.node.Host(), "exec", to.container, "tiny", "write", file, line)
}

// start runs a server on the machine until the test ends.
func (n *node) start(t *testing.T, program string, args ...string) {
	t.Helper()
	log := filepath.Join(n.swarm.dir, n.Name+"-"+filepath.Base(program)+".log")
	p := &labtest.Process{Lab: n.swarm.lab, In: n.Name, Exe: program, Args: args, Log: log}
	t.Cleanup(func() {
		p.Stop(t)
		if t.Failed() {
			t.Logf("the end of %s:\n%s", filepath.Base(log), p.Tail(3000))
		}
	})
	p.Start(t)
}

// awaitContainers waits until a number of containers run on the node's engine, and returns them.
func (n *node) awaitContainers(t *testing.T, count int) (running []struct{ ID string }) {
	t.Helper()
	eventually(t, func() error {
		err := labtest.Get(n.Host(), "/containers/json", &running)
		if err == nil && len(running) != count {
			err = fmt.Errorf("%s runs %d containers, want %d", n.Name, len(running), count)
		}
		return err
	})
	return running
}

// awaitTasks waits until a manager knows that the tasks run, and has reached their nodes.
func (n *node) awaitTasks(t *testing.T, tasks ...*task) {
	t.Helper()
	for _, to := range tasks {
		eventually(t, func() error {
			found, err := labtest.Tasks(n.socket, to.service)
			if err != nil || len(found) != 1 || found[0].State != "running" {
				return fmt.Errorf("%s has the tasks %v: %v", to.service, found, err)
			}
			return labtest.Get(n.socket, "/containers/"+to.replica+"/changes", nil)
		})
	}
}

// wantFile checks a file of a volume on the machine's disk, without skep.
func (n *node) wantFile(t *testing.T, volume, file, want string) {
	t.Helper()
	var found struct{ Mountpoint string }
	must(t, labtest.Get(n.Host(), "/volumes/"+volume, &found))
	got, err := n.swarm.lab.Command(t.Context(), n.Name, "cat", filepath.Join(found.Mountpoint, file)).CombinedOutput()
	if err != nil || string(got) != want {
		t.Fatalf("%s of %s on %s has %q, want %q: %v", file, volume, n.Name, got, want, err)
	}
}

func (s *swarm) docker(t *testing.T, host string, args ...string) string {
	t.Helper()
	out, err := s.cli.Output(host, s.dir, args...)
	must(t, err)
	return out
}

func eventually(t *testing.T, check func() error) {
	t.Helper()
	labtest.Eventually(t, clienttest.Timeout, check)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
