//go:build linux

package swarm_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/test/programs"
)

// TestJourney_publishedPorts requests published ports from a machine outside the swarm.
func TestJourney_publishedPorts(t *testing.T) {
	s := newCluster(t, 2, image)
	visitor := newExternalClient(t, s)
	nodes := []*node{s.newNode(t, 1), s.newNode(t, 2)}
	mgr := nodes[0]
	mgr.docker("swarm", "init", "--advertise-addr", mgr.addr, longHeartbeat).ok(t)
	nodes[1].join(t, mgr, "worker")
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(mgr.docker("service", "ps", "--no-trunc", "web", "own", "large"))
			t.Log(nodes[1].engine("ps", "-a"))
		}
	})
	create := func(args ...string) {
		t.Helper()
		mgr.docker(append([]string{"service", "create", "--detach=false", "--no-resolve-image", "--update-monitor", "1s"}, args...)...).ok(t)
	}

	create("--name", "web", "--replicas", "3", "--publish", "8080:80", image, "tiny", "serve")
	answers := visitor.waitForAll(t, nodes, "8080", 3)
	for _, n := range nodes {
		if networks := n.engine("network", "ls", "--filter", "label=skep.network", "-q").ok(t); networks != "" {
			t.Errorf("%s has networks that no service uses: %s", n.name, networks)
		}
	}

	create("--name", "own", "--mode", "global", "--publish", "mode=host,target=80,published=8081", image, "tiny", "serve")
	visitor.waitForAll(t, nodes, "8081", 2)

	// Tasks keep running while their daemon restarts, and the new daemon adopts
	// them.
	nodes[1].restart(t)
	for who := range visitor.waitForAll(t, nodes, "8080", 3) {
		if !answers[who] {
			t.Errorf("%s replaced a running task", who)
		}
	}

	// When engines start, they insert rules that drop incoming traffic before
	// all others.
	second := nodes[1]
	s.restartEngine(t, second)
	visitor.waitForAll(t, nodes, "8080", 3)
	eventually(t, func() error { // the next restart must not interrupt its start
		if second.engine("ps", "-q", "--filter", "name=own").ok(t) == "" {
			return errors.New("the global task does not run yet")
		}
		return nil
	})
	second.daemon.Stop(t)
	s.restartEngine(t, second)
	second.start(t)
	visitor.waitForAll(t, nodes, "8080", 3)

	forbidden := []string{"DOCKER-USER", "-p", "tcp", "-m", "conntrack", "--ctorigdstport", "8080", "--ctdir", "ORIGINAL", "-j", "REJECT"}
	s.inMachine(t, second, "iptables", append([]string{"-w", "-I"}, forbidden...)...)
	if answer, err := visitor.get(second, "8080"); err == nil || !strings.Contains(err.Error(), "refused") {
		t.Errorf("a port blocked in DOCKER-USER answers %q, %v", answer, err)
	}
	s.inMachine(t, second, "iptables", append([]string{"-w", "-D"}, forbidden...)...)
	visitor.waitForAll(t, nodes, "8080", 3)

	mgr.docker("service", "update", "--detach=false", "--publish-rm", "80", "--publish-add", "8082:80", "--update-order", "start-first", "web").ok(t)
	visitor.waitForAll(t, nodes, "8082", 3)
	visitor.waitForRefused(t, nodes, "8080")

	// The new task lacks both the port and the memory of the old one, so it cannot start first.
	var memory int64
	if _, err := fmt.Sscan(second.engine("info", "--format", "{{.MemTotal}}").ok(t), &memory); err != nil {
		t.Fatal(err)
	}
	create("--name", "large", "--constraint", "node.role==worker", "--reserve-memory", fmt.Sprint(memory*2/3),
		"--restart-delay", "8s", "--publish", "mode=host,target=80,published=8083", image, "tiny", "serve")
	before := visitor.waitForAll(t, nodes[1:], "8083", 1)
	mgr.docker("service", "update", "--detach=false", "--force", "--update-order", "start-first", "--update-monitor", "1s", "large").ok(t)
	if after := visitor.waitForAll(t, nodes[1:], "8083", 1); maps.Equal(after, before) {
		t.Errorf("the old task still answers: %v", after)
	}

	// A container takes the port of a task that waits for its restart. The task must not run without a network.
	second.engine("kill", second.engine("ps", "-q", "--filter", "name=large").ok(t)).ok(t)
	eventually(t, func() error {
		if second.engine("ps", "-aq", "--filter", "name=large", "--filter", "status=created").ok(t) == "" {
			return errors.New("the next task has no container yet")
		}
		return nil
	})
	second.engine("run", "-d", "--name", "other", "-p", "8083:80", image, "tiny", "serve").ok(t)
	eventually(t, func() error {
		if tasks := mgr.docker("service", "ps", "--no-trunc", "large").ok(t); !strings.Contains(tasks, "already allocated") {
			return fmt.Errorf("no task has failed for its port:\n%s", tasks)
		}
		return nil
	})

	mgr.docker("service", "rm", "web", "own", "large").ok(t)
	visitor.waitForRefused(t, nodes, "8081")
	visitor.waitForRefused(t, nodes, "8082")
}

// restartEngine kills the engine beside a daemon and starts it again. No container may be starting: the engine would
// forget it, but leave it on the bridge, where it refuses connections meant for the next container with its address.
func (s *testCluster) restartEngine(t *testing.T, n *node) {
	t.Helper()
	if err := errors.Join(s.Lab.Kill(t.Context(), n.name), s.Lab.Start(t.Context(), n.name)); err != nil {
		t.Fatal(err)
	}
}

// inMachine runs a program of the host in a node's machine.
func (s *testCluster) inMachine(t *testing.T, n *node, program string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	defer cancel()
	if out, err := s.Lab.Command(ctx, n.name, program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v\n%s", program, args, err, out)
	}
}

// externalClient is a client on the network that connects the machines.
type externalClient struct {
	lab  *lab.Lab
	tiny string
}

func newExternalClient(t *testing.T, s *testCluster) externalClient {
	t.Helper()
	return externalClient{s.Lab, programs.Tiny(t)}
}

func (v externalClient) get(n *node, port string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	url := "http://" + n.addr + ":" + port + "/"
	out, err := v.lab.Command(ctx, lab.Hub, v.tiny, "get", url).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", url, err, out)
	}
	return string(out), nil
}

// waitForAll requests the port from all nodes until each node has answered, and
// the given number of tasks.
func (v externalClient) waitForAll(t *testing.T, nodes []*node, port string, tasks int) map[string]bool {
	t.Helper()
	answers := map[string]bool{}
	eventually(t, func() error {
		if len(answers) > tasks {
			clear(answers) // some of these tasks have been replaced since they answered
		}
		for _, n := range nodes {
			answer, err := v.get(n, port)
			if err != nil {
				return err
			}
			answers[answer] = true
		}
		if len(answers) != tasks {
			return fmt.Errorf("%d tasks have answered, want %d: %v", len(answers), tasks, answers)
		}
		return nil
	})
	return answers
}

// waitForRefused waits until all nodes refuse connections to a port.
func (v externalClient) waitForRefused(t *testing.T, nodes []*node, port string) {
	t.Helper()
	eventually(t, func() error {
		for _, n := range nodes {
			answer, err := v.get(n, port)
			if err == nil {
				return errors.New("still answers:  " + answer)
			}
			if !strings.Contains(err.Error(), "refused") {
				return err
			}
		}
		return nil
	})
}
