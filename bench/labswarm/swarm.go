// Package labswarm starts a swarm of real engines for a benchmark.
package labswarm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/test/registry"
)

// Swarm is a lab with a node on each machine.
type Swarm struct {
	Lab      *lab.Lab
	Registry *registry.Registry // nil without Config.Registry
	Nodes    []*Node            // the managers first

	env     *scenario.Env
	cfg     Config
	dir     string
	daemons []*process.Process
}

// Node is a machine of a Swarm.
type Node struct {
	lab.Machine
	Engine   *client.Client
	API      *client.Client // of skep daemon, or Engine in Docker's swarm mode; set by Form
	StateDir string         // removed by StopDaemons

	skep *process.Process
}

// Config configures a Swarm.
type Config struct {
	Managers, Workers int
	// SwarmMode lets the engines form the swarm, without skep.
	SwarmMode bool
	// Availability is that of the first manager; "" is active.
	Availability swarm.NodeAvailability
	// Hello gives all engines Image and NextImage.
	Hello bool
	// Registry starts a registry, to which the clients are logged in.
	Registry bool
	// Dockerd is the engine; "" is $DOCKERD.
	Dockerd string
	// DaemonFlags are added to skep daemon, and DaemonEnv to the environment of all daemons.
	DaemonFlags, DaemonEnv []string
}

// Run starts a swarm, calls use, and removes the swarm.
func Run(ctx context.Context, env *scenario.Env, cfg Config, use func(context.Context, *Swarm) error) error {
	return RunMachines(ctx, env, cfg, func(ctx context.Context, s *Swarm) error {
		if err := s.Form(ctx, cfg.SwarmMode); err != nil {
			return err
		}
		return use(ctx, s)
	})
}

// RunMachines is like Run, but leaves it to use to call Form.
func RunMachines(ctx context.Context, env *scenario.Env, cfg Config, use func(context.Context, *Swarm) error) (err error) {
	s := &Swarm{env: env, cfg: cfg, dir: filepath.Join(env.Dir, "swarm")}
	if err := os.Mkdir(s.dir, 0o700); err != nil {
		return err
	}
	s.Lab, err = lab.New(lab.Config{
		Name: fmt.Sprint("skb", os.Getpid()%10000), Dir: filepath.Join(s.dir, "lab"), Exe: env.Skep,
		Dockerd: cfg.Dockerd, DockerdFlags: []string{registry.EngineFlag},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.remove()) }()
	if err := s.startMachines(ctx); err != nil {
		return err
	}
	return use(ctx, s)
}

func (s *Swarm) startMachines(ctx context.Context) (err error) {
	if err := s.Lab.Up(ctx, s.cfg.Managers+s.cfg.Workers); err != nil {
		return err
	}
	for _, m := range s.Lab.Machines() {
		engine, err := client.New(client.WithHost(m.Host()))
		if err != nil {
			return err
		}
		s.Nodes = append(s.Nodes, &Node{Machine: m, Engine: engine, StateDir: filepath.Join(s.dir, m.Name)})
	}
	if s.cfg.Registry {
		s.Registry, err = registry.Start(ctx, s.Lab, "bench")
	}
	if err != nil || !s.cfg.Hello {
		return err
	}
	return s.LoadProgram(ctx, HelloPackage, Program, Image, NextImage)
}

// Form makes a swarm of the machines, with skep or Docker's swarm mode, and waits until all nodes are ready.
func (s *Swarm) Form(ctx context.Context, swarmMode bool) error {
	for i, n := range s.Nodes {
		if swarmMode {
			n.API = n.Engine
		} else if err := s.startSkep(ctx, n); err != nil {
			return fmt.Errorf("start skep on %s: %w", n.Name, err)
		}
		if err := s.join(ctx, n, i < s.cfg.Managers); err != nil {
			return fmt.Errorf("add %s to the swarm: %w", n.Name, err)
		}
	}
	if err := scenario.Retry(ctx, s.checkReady); err != nil || s.Registry == nil {
		return err
	}
	_, err := s.Docker(ctx, "login", "--username", registry.User, "--password", s.Registry.Password(), registry.Host)
	return err
}

func (s *Swarm) startSkep(ctx context.Context, n *Node) error {
	host := "unix://" + n.StateDir + ".sock"
	args := append([]string{"daemon", "-H", host, "--state-dir", n.StateDir}, s.cfg.DaemonFlags...)
	argv := slices.Concat(s.env.DaemonWrapper, []string{s.env.Skep}, args)
	daemon, err := s.StartDaemon(n.Name, argv[0], argv[1:]...)
	if err != nil {
		return err
	}
	n.skep = daemon
	if n.API, err = client.New(client.WithHost(host)); err != nil {
		return err
	}
	return daemon.Await(ctx, func(ctx context.Context) error {
		_, err := n.API.Ping(ctx, client.PingOptions{})
		return err
	})
}

// RestartSkep stops the skep of a node, starts it again, and waits until it answers.
func (s *Swarm) RestartSkep(ctx context.Context, n *Node) error {
	n.skep.Stop()
	return s.startSkep(ctx, n)
}

// Boot starts a machine that has lost its power. Its engine and skep start together, as under systemd, because an engine
// waits for the driver of its networks.
func (s *Swarm) Boot(ctx context.Context, n *Node) error {
	if err := s.Lab.Boot(ctx, n.Name); err != nil {
		return err
	}
	engine := make(chan error)
	go func() { engine <- s.Lab.Start(ctx, n.Name) }()
	err := s.RestartSkep(ctx, n)
	return errors.Join(err, <-engine)
}

// Skep returns the node's latest skep daemon, or rather its proxy outside the machine. PID finds the daemon itself.
func (n *Node) Skep() *process.Process { return n.skep }

// join adds a node to the swarm. The first node creates the swarm.
func (s *Swarm) join(ctx context.Context, n *Node, asManager bool) error {
	const listen = "0.0.0.0:2377"
	first := s.Nodes[0]
	if n == first {
		_, err := n.API.SwarmInit(ctx, client.SwarmInitOptions{
			ListenAddr: listen, AdvertiseAddr: n.Addr.String(), Availability: s.cfg.Availability,
		})
		return err
	}
	inspected, err := first.API.SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return err
	}
	token := inspected.Swarm.JoinTokens.Worker
	if asManager {
		token = inspected.Swarm.JoinTokens.Manager
	}
	_, err = n.API.SwarmJoin(ctx, client.SwarmJoinOptions{
		ListenAddr: listen, AdvertiseAddr: n.Addr.String(), RemoteAddrs: []string{first.At(2377).String()}, JoinToken: token,
	})
	return err
}

func (s *Swarm) checkReady(ctx context.Context) error {
	list, err := s.Manager().NodeList(ctx, client.NodeListOptions{})
	ready := slices.DeleteFunc(list.Items, func(n swarm.Node) bool { return n.Status.State != swarm.NodeStateReady })
	if err == nil && len(ready) < len(s.Nodes) {
		return fmt.Errorf("%d of %d nodes are ready", len(ready), len(s.Nodes))
	}
	return err
}

// remove removes the lab. That also ends the connections of the nodes' clients.
func (s *Swarm) remove() error {
	err := s.StopDaemons()
	if s.Registry != nil {
		err = errors.Join(err, s.Registry.Close())
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	return errors.Join(err, s.Lab.Down(ctx), os.RemoveAll(s.dir))
}
