//go:build linux

package reach_test

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/clienttest"
	"github.com/skep/skep/test/harness"
	"github.com/skep/skep/test/users/usertest"
)

const (
	image    = "tiny:1"
	stack    = "shop"
	markFile = "/data/mark"
)

// swarm is three machines with skep daemon.
type swarm struct {
	*harness.Swarm
	nodes []*node
}

type node struct {
	*harness.Node
	swarm *swarm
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
	s := &swarm{Swarm: harness.Machines(t, harness.TinyLab(t, image), 3)}
	for _, n := range s.Nodes {
		s.nodes = append(s.nodes, &node{Node: n, swarm: s})
	}
	s.AddFlags(usertest.ListenFlag)
	must(t, s.StartDaemons(t.Context()))
	must(t, s.Init(harness.LongHeartbeat))
	return s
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
		s.DockerAt(t, manager.DaemonHost, "service", "create", "--detach", "--name", service, "--hostname", "task-on-{{.Node.Hostname}}",
			"--label", "com.docker.stack.namespace="+namespace, "--constraint", "node.hostname=="+n.Name,
			"--mount", "src="+service+",dst=/data,volume-label=com.docker.stack.namespace="+namespace,
			"--entrypoint", "/bin/tiny", image, "serve", ":"+to.port)
	}
	n.awaitContainers(t, 2)
	s.DockerAt(t, manager.DaemonHost, "service", "scale", "--detach", to.idleVolume+"=0")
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
	to.node.swarm.DockerAt(t, to.node.Host(), "exec", to.container, "tiny", "write", file, line)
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
			found, err := labtest.Tasks(n.DaemonHost, to.service)
			if err != nil || len(found) != 1 || found[0].State != "running" {
				return fmt.Errorf("%s has the tasks %v: %v", to.service, found, err)
			}
			return labtest.Get(n.DaemonHost, "/containers/"+to.replica+"/changes", nil)
		})
	}
}

// wantFile checks a file of a volume on the machine's disk, without skep.
func (n *node) wantFile(t *testing.T, volume, file, want string) {
	t.Helper()
	var found struct{ Mountpoint string }
	must(t, labtest.Get(n.Host(), "/volumes/"+volume, &found))
	got, err := n.swarm.Lab.Command(t.Context(), n.Name, "cat", filepath.Join(found.Mountpoint, file)).CombinedOutput()
	if err != nil || string(got) != want {
		t.Fatalf("%s of %s on %s has %q, want %q: %v", file, volume, n.Name, got, want, err)
	}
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
