// Package labswarm starts a swarm of real engines for a benchmark.
package labswarm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/registry"
)

// Swarm is a lab with one manager, workers and a registry, to which its clients are logged in.
type Swarm struct {
	Lab      *lab.Lab
	Registry *registry.Registry // nil with Config.WithoutRegistry
	// Hosts are the addresses of the nodes, as in DOCKER_HOST; the manager's first.
	Hosts []string

	cfg     Config
	daemons []*exec.Cmd
}

// Config configures a Swarm.
type Config struct {
	Name    string // of the lab
	Exe     string // the absolute path of skep
	Dir     string // an empty directory, which the caller removes
	Workers int
	Dockerd string // "" for $DOCKERD
	// Images are files for docker load, which all engines get.
	Images []string
	// WithoutRegistry starts no registry.
	WithoutRegistry bool
	// WithoutSkep lets the engines form the swarm.
	WithoutSkep bool
	// DaemonFlags and InitFlags are added to skep daemon and docker swarm init.
	DaemonFlags, InitFlags []string
}

// Start starts a swarm. The caller must call Remove, also after an error.
func Start(ctx context.Context, cfg Config) (*Swarm, error) {
	s := &Swarm{cfg: cfg}
	if err := s.startLab(ctx); err != nil {
		return s, err
	}
	for _, m := range s.Lab.Machines() {
		if err := s.startNode(ctx, m); err != nil {
			return s, err
		}
	}
	if err := s.join(ctx); err != nil || cfg.WithoutRegistry {
		return s, err
	}
	_, err := s.Docker(ctx, "login", "--username", registry.User, "--password", s.Registry.Password(), registry.Host)
	return s, err
}

func (s *Swarm) startLab(ctx context.Context) (err error) {
	s.Lab, err = lab.New(lab.Config{
		Name: s.cfg.Name, Dir: filepath.Join(s.cfg.Dir, "lab"), Exe: s.cfg.Exe,
		Dockerd: s.cfg.Dockerd, DockerdFlags: []string{registry.EngineFlag}, Images: s.cfg.Images,
	})
	if err != nil {
		return err
	}
	if err := s.Lab.Up(ctx, 1+s.cfg.Workers); err != nil || s.cfg.WithoutRegistry {
		return err
	}
	s.Registry, err = registry.Start(ctx, s.Lab, "bench")
	return err
}

func (s *Swarm) startNode(ctx context.Context, m lab.Machine) error {
	if s.cfg.WithoutSkep {
		s.Hosts = append(s.Hosts, m.Host())
		return nil
	}
	state := filepath.Join(s.cfg.Dir, m.Name)
	host := "unix://" + state + ".sock"
	args := append([]string{"daemon", "-H", host, "--state-dir", state}, s.cfg.DaemonFlags...)
	if err := s.StartDaemon(m.Name, s.cfg.Exe, args...); err != nil {
		return err
	}
	s.Hosts = append(s.Hosts, host)
	return Retry(ctx, func() error { return labtest.Get(host, "/_ping", nil) })
}

// StartDaemon starts a program on a machine. It runs until Remove: a context would end it before the lab.
func (s *Swarm) StartDaemon(machine, program string, args ...string) error {
	daemon := s.Lab.Command(context.Background(), machine, program, args...)
	if err := daemon.Start(); err != nil {
		return err
	}
	s.daemons = append(s.daemons, daemon)
	return nil
}

func (s *Swarm) join(ctx context.Context) error {
	manager := s.Lab.Machines()[0].Addr.String()
	args := append([]string{"swarm", "init", "--advertise-addr", manager}, s.cfg.InitFlags...)
	if _, err := s.Docker(ctx, args...); err != nil {
		return err
	}
	token, err := s.Docker(ctx, "swarm", "join-token", "--quiet", "worker")
	if err != nil {
		return err
	}
	for _, host := range s.Hosts[1:] {
		if _, err := s.Docker(ctx, "-H", host, "swarm", "join", "--token", token, manager+":2377"); err != nil {
			return err
		}
	}
	return nil
}

// Remove stops all that Start has started.
func (s *Swarm) Remove() (err error) {
	for _, daemon := range s.daemons {
		err = errors.Join(err, daemon.Process.Signal(syscall.SIGTERM))
		_ = daemon.Wait() // it was terminated
	}
	if s.Registry != nil {
		err = errors.Join(err, s.Registry.Close())
	}
	if s.Lab == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	return errors.Join(err, s.Lab.Down(ctx))
}

// Docker runs a docker command on the manager, and returns all that it prints.
func (s *Swarm) Docker(ctx context.Context, args ...string) (string, error) {
	return s.Output(exec.CommandContext(ctx, "docker", args...))
}

// Output runs a client of the manager, and returns all that it prints.
func (s *Swarm) Output(cmd *exec.Cmd) (string, error) {
	cmd.Env = append(cmd.Environ(), "DOCKER_CONFIG="+s.cfg.Dir, "DOCKER_HOST="+s.Hosts[0])
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// Hello builds the program of the demo in dir, and returns its content.
func Hello(ctx context.Context, dir string) ([]byte, error) {
	exe := filepath.Join(dir, "hello")
	build := exec.CommandContext(ctx, "go", "build", "-ldflags=-s -w", "-o", exe, "./demo/hello")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", build, err, out)
	}
	return os.ReadFile(exe)
}

// HelloLayer returns a layer that has the result of Hello as /hello.
func HelloLayer(ctx context.Context, dir string) (registry.Layer, error) {
	content, err := Hello(ctx, dir)
	if err != nil {
		return registry.Layer{}, err
	}
	return registry.NewLayer("hello", content)
}

// Retry calls try until it succeeds, for up to five minutes.
func Retry(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}
