// Package labswarm gives a benchmark a swarm of package harness, with clients, images and measurements.
package labswarm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/test/harness"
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
	harness *harness.Swarm
}

// Node is a machine of a Swarm. StopDaemons removes its StateDir.
type Node struct {
	*harness.Node
	Engine *client.Client
	API    *client.Client // of skep daemon, or of the engine in Docker's swarm mode; set by Form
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
	if s.harness, err = harness.New(s.Lab, s.env.Skep, s.dir); err != nil {
		return err
	}
	s.harness.AddFlags(s.cfg.DaemonFlags...)
	s.harness.AddEnv(s.cfg.DaemonEnv...)
	for _, n := range s.harness.Nodes {
		n.Daemon.Wrapper = s.env.DaemonWrapper
		engine, err := client.New(client.WithHost(n.Host()))
		if err != nil {
			return err
		}
		s.Nodes = append(s.Nodes, &Node{Node: n, Engine: engine})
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
func (s *Swarm) Form(ctx context.Context, swarmMode bool) (err error) {
	members := s.harness
	if swarmMode {
		members = s.harness.OfEngines()
	}
	for i, n := range s.Nodes {
		if n.API, err = client.New(client.WithHost(members.Nodes[i].DaemonHost)); err != nil {
			return err
		}
	}
	availability := cmp.Or(s.cfg.Availability, swarm.NodeAvailabilityActive)
	err = members.Form(ctx, s.cfg.Managers, "--availability", string(availability))
	if err != nil || s.Registry == nil {
		return err
	}
	_, err = s.Docker(ctx, "login", "--username", registry.User, "--password", s.Registry.Password(), registry.Host)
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
