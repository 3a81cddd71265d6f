//go:build linux

package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

// waitLimit detects hangs. It does not measure speed.
const waitLimit = 5 * time.Minute

// LongHeartbeat is a flag for Init. With it, no node is down only because the host is busy.
const LongHeartbeat = "--dispatcher-heartbeat=30s"

// Swarm is a lab with a node on each machine.
type Swarm struct {
	Lab   *lab.Lab
	Nodes []*Node // in the order of the machines
	// Manager gets the commands. It is the first node, unless the caller changes it.
	Manager *Node
	Exe     string // skep
	CLI     labtest.CLI
	// Dir has the state, the socket and the log of each daemon, and is the home of the clients.
	Dir string
}

// New prepares a daemon for each machine of a lab, and starts none. The path of dir must be short enough for unix sockets.
func New(l *lab.Lab, exe, dir string) (*Swarm, error) {
	clis := labtest.CLIs()
	if len(clis) == 0 {
		return nil, errors.New("there is no docker command line in PATH")
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	s := &Swarm{Lab: l, Exe: exe, CLI: clis[0], Dir: dir}
	for _, m := range l.Machines() {
		s.Nodes = append(s.Nodes, s.newNode(m))
	}
	s.Manager = s.Nodes[0]
	return s, nil
}

func (s *Swarm) newNode(m lab.Machine) *Node {
	base := filepath.Join(s.Dir, m.Name)
	n := &Node{Machine: m, DaemonHost: "unix://" + base + ".sock", StateDir: base}
	n.Daemon = &labtest.Process{
		Lab: s.Lab, In: m.Name, Exe: s.Exe, Log: base + ".log",
		Args: []string{"daemon", "--state-dir", n.StateDir, "-H", n.DaemonHost},
		Env:  []string{"NO_PROXY=*"}, // a proxy is outside the lab
	}
	return n
}

// OfEngines returns the same machines without skep, for Docker's own swarm mode.
func (s *Swarm) OfEngines() *Swarm {
	engines := &Swarm{Lab: s.Lab, Exe: s.Exe, CLI: s.CLI, Dir: s.Dir}
	for _, n := range s.Nodes {
		engines.Nodes = append(engines.Nodes, &Node{Machine: n.Machine, DaemonHost: n.Host()})
	}
	engines.Manager = engines.Nodes[0]
	return engines
}

// Node returns the node of a machine, such as "n2". It panics if the lab has no such machine.
func (s *Swarm) Node(name string) *Node {
	return s.Nodes[slices.IndexFunc(s.Nodes, func(n *Node) bool { return n.Name == name })]
}

// AddFlags adds flags to all daemons, from their next start.
func (s *Swarm) AddFlags(flags ...string) {
	for _, n := range s.Nodes {
		n.AddFlags(flags...)
	}
}

// AddEnv adds variables to all daemons, from their next start.
func (s *Swarm) AddEnv(variables ...string) {
	for _, n := range s.Nodes {
		n.Daemon.Env = append(n.Daemon.Env, variables...)
	}
}

// UseProgram makes all daemons run another program than Exe, from their next start.
func (s *Swarm) UseProgram(exe string) {
	for _, n := range s.Nodes {
		n.Daemon.Exe = exe
	}
}

// StartDaemons starts the daemons that do not run, and waits until they answer.
func (s *Swarm) StartDaemons(ctx context.Context) error {
	for _, n := range s.Nodes {
		if n.Daemon == nil || n.Daemon.IsRunning() {
			continue
		}
		if err := n.Start(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Form calls StartDaemons, makes a swarm of all nodes, and waits until they are ready. The first nodes become managers.
func (s *Swarm) Form(ctx context.Context, managers int, initFlags ...string) error {
	if err := s.StartDaemons(ctx); err != nil {
		return err
	}
	if err := s.Init(initFlags...); err != nil {
		return err
	}
	for i, n := range s.Nodes[1:] {
		role := swarm.NodeRoleWorker
		if i+1 < managers {
			role = swarm.NodeRoleManager
		}
		if err := s.Join(n, role); err != nil {
			return err
		}
	}
	return s.AwaitReady(ctx)
}

// Init runs docker swarm init on Manager.
func (s *Swarm) Init(flags ...string) error {
	args := []string{"swarm", "init", "--advertise-addr", s.Manager.Addr.String()}
	_, err := s.TryDocker(s.Manager.DaemonHost, append(args, flags...)...)
	return err
}

// Join runs docker swarm join on a node.
func (s *Swarm) Join(n *Node, role swarm.NodeRole, flags ...string) error {
	token, err := s.TryDocker(s.Manager.DaemonHost, "swarm", "join-token", "-q", string(role))
	if err != nil {
		return err
	}
	args := []string{"swarm", "join", "--token", token, s.Manager.Addr.String() + ":2377"}
	_, err = s.TryDocker(n.DaemonHost, append(args, flags...)...)
	return err
}

// AwaitReady waits until Manager has a ready node for each machine.
func (s *Swarm) AwaitReady(ctx context.Context) error {
	return labtest.Poll(ctx, waitLimit, func() error {
		var nodes []swarm.Node
		if err := labtest.Get(s.Manager.DaemonHost, "/nodes", &nodes); err != nil {
			return err
		}
		ready := slices.DeleteFunc(nodes, func(n swarm.Node) bool { return n.Status.State != swarm.NodeStateReady })
		if len(ready) < len(s.Nodes) {
			return fmt.Errorf("%d of %d nodes are ready", len(ready), len(s.Nodes))
		}
		return nil
	})
}

// TryDocker runs a docker command at a unix socket, named as in DOCKER_HOST, and returns its output.
func (s *Swarm) TryDocker(host string, args ...string) (string, error) {
	return s.CLI.Output(host, s.Dir, args...)
}
