//go:build linux

package swarm_test

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/harness"
	"github.com/skep/skep/test/programs"
)

// waitTimeout is how long eventually waits. It detects hangs and does not measure
// speed.
const waitTimeout = 2 * time.Minute

// testCluster is a set of machines with an engine each, and the docker command lines
// to use.
type testCluster struct {
	*harness.Swarm
	clis []labtest.CLI
	// images are the tar files that new engines load.
	images []string
}

// newCluster starts machines, which are removed when the test ends. Their engines
// have the program tiny, in an image for each of the names. The test runs in
// parallel with others, which have their own machines.
func newCluster(t *testing.T, machines int, images ...string) *testCluster {
	t.Helper()
	return newClusterWith(t, machines, lab.Config{}, images...)
}

// newClusterWith is newCluster with a configuration for the lab.
func newClusterWith(t *testing.T, machines int, cfg lab.Config, images ...string) *testCluster {
	t.Helper()
	t.Parallel()
	labtest.Skip(t)
	if len(images) > 0 {
		cfg.Images = []string{programs.TinyImage(t, images...)}
	} else {
		cfg.DockerdFlags = append(cfg.DockerdFlags, labtest.NoFirewall()...)
	}
	return &testCluster{Swarm: harness.Machines(t, cfg, machines), clis: labtest.CLIs(), images: cfg.Images}
}

// node is a machine of the swarm: an engine with a skep daemon beside it, or a
// stock engine that joins by itself.
type node struct {
	daemon  *labtest.Process // nil for a stock engine
	name    string
	addr    string
	host    string // in the form of DOCKER_HOST
	socket  string // the engine's unix socket
	state   string // the daemon's state directory
	cluster *testCluster
}

// stockSwarmVar is an environment variable. If it is set, TestSwarm uses the engines'
// own swarm mode instead of skep, which checks that the test expects what Docker
// does.
const stockSwarmVar = "SKEP_TEST_PEER"

// newNode starts skep daemon on a machine and waits until it answers.
func (s *testCluster) newNode(t *testing.T, number int, more ...string) *node {
	t.Helper()
	n := s.newStockNode(number)
	if os.Getenv(stockSwarmVar) != "" {
		return n
	}
	of := s.Nodes[number-1]
	of.AddFlags("--log-level", "debug")
	of.AddFlags(more...)
	n.daemon = of.Daemon
	n.host = of.DaemonHost
	n.state = of.StateDir
	n.start(t)
	return n
}

// newStockNode returns a machine whose engine joins the swarm by itself.
func (s *testCluster) newStockNode(number int) *node {
	m := s.Lab.Machines()[number-1]
	return &node{name: m.Name, addr: m.Addr.String(), host: m.Host(), socket: m.Socket, cluster: s}
}

// start starts the daemon, or the engine of a stock node, and waits until it
// answers.
func (n *node) start(t *testing.T) {
	t.Helper()
	if n.daemon != nil {
		n.daemon.Start(t)
	} else if err := n.cluster.Lab.Start(t.Context(), n.name); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() error { return labtest.Get(n.host, "/_ping", nil) })
}

// kill ends it with SIGKILL.
func (n *node) kill(t *testing.T) {
	t.Helper()
	if n.daemon != nil {
		n.daemon.Signal(t, syscall.SIGKILL)
		<-n.daemon.Done()
	} else if err := n.cluster.Lab.Kill(t.Context(), n.name); err != nil {
		t.Fatal(err)
	}
}

// restart ends it with SIGTERM, as a service manager does, and starts it again.
func (n *node) restart(t *testing.T) {
	t.Helper()
	if n.daemon != nil {
		n.daemon.Stop(t)
	} else if err := n.cluster.Lab.Stop(t.Context(), n.name); err != nil {
		t.Fatal(err)
	}
	n.start(t)
}

// eventually retries check until it returns nil. It also works during a test's
// cleanup.
func eventually(t *testing.T, check func() error) time.Duration {
	t.Helper()
	return labtest.Eventually(t, waitTimeout, check)
}

// restartAll restarts nodes one after the other.
func restartAll(t *testing.T, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		n.restart(t)
	}
	for _, n := range nodes {
		eventually(t, func() error { return n.checkSwarmState("active") })
	}
}

// checkSwarmState returns an error unless the node reports this swarm state.
func (n *node) checkSwarmState(want string) error {
	state, err := n.swarmState()
	if err == nil && state != want {
		err = fmt.Errorf("%s is %s, not %s", n.name, state, want)
	}
	return err
}

// swarmState returns the swarm state of a node of skep. Unlike `docker info`, it
// makes the engine start no programs.
func (n *node) swarmState() (string, error) {
	api, err := client.New(client.WithHost(n.host))
	if err != nil {
		return "", err
	}
	defer api.Close()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	is, err := api.Ping(ctx, client.PingOptions{})
	if err != nil {
		return "", err
	}
	if is.SwarmStatus == nil {
		return "", fmt.Errorf("%s reports no swarm state", n.name)
	}
	return string(is.SwarmStatus.NodeState), nil
}
