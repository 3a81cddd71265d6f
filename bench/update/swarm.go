package main

import (
	"cmp"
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

// swarm is a lab with a manager, a worker and a registry.
type swarm struct {
	exe, dir string
	withSkep bool // otherwise the engines form the swarm
	entry    int  // the index of the machine that the client requests

	lab      *lab.Lab
	registry *registry.Registry
	daemons  []*exec.Cmd
	hosts    []string // of the nodes, as in DOCKER_HOST; the manager's first
}

// start starts the swarm. The caller must remove it, also after an error.
func (s *swarm) start(ctx context.Context) (err error) {
	if err := os.Mkdir(s.dir, 0o700); err != nil {
		return err
	}
	dockerd, err := s.pullingEngine()
	if err != nil {
		return err
	}
	s.lab, err = lab.New(lab.Config{
		Name: "bup", Dir: filepath.Join(s.dir, "lab"), Exe: s.exe,
		Dockerd: dockerd, DockerdFlags: []string{registry.EngineFlag},
	})
	if err != nil {
		return err
	}
	if err := s.lab.Up(ctx, 2); err != nil {
		return err
	}
	s.registry, err = registry.Start(ctx, s.lab, "bench")
	if err != nil {
		return err
	}
	for _, m := range s.lab.Machines() {
		if err := s.startNode(ctx, m); err != nil {
			return err
		}
	}
	manager := s.lab.Machines()[0].Addr.String()
	if _, err := s.docker(ctx, "swarm", "init", "--advertise-addr", manager, "--availability", "pause"); err != nil {
		return err
	}
	token, err := s.docker(ctx, "swarm", "join-token", "--quiet", "worker")
	if err != nil {
		return err
	}
	if _, err := s.dockerAt(ctx, s.hosts[1], "swarm", "join", "--token", token, manager+":2377"); err != nil {
		return err
	}
	_, err = s.docker(ctx, "login", "--username", registry.User, "--password", s.registry.Password(), registry.Host)
	return err
}

// pullingEngine returns a script that starts $DOCKERD without the variable with which a lab keeps Docker's swarm
// mode from pulling.
func (s *swarm) pullingEngine() (string, error) {
	dockerd, err := exec.LookPath(cmp.Or(os.Getenv("DOCKERD"), "dockerd"))
	if err != nil {
		return "", err
	}
	const format = "#!/bin/sh\nunset DOCKER_SERVICE_PREFER_OFFLINE_IMAGE\nPATH=%q:$PATH exec %q \"$@\"\n"
	script := filepath.Join(s.dir, "dockerd")
	return script, os.WriteFile(script, fmt.Appendf(nil, format, filepath.Dir(dockerd), dockerd), 0o700)
}

func (s *swarm) startNode(ctx context.Context, m lab.Machine) error {
	if !s.withSkep {
		s.hosts = append(s.hosts, m.Host())
		return nil
	}
	state := filepath.Join(s.dir, m.Name)
	host := "unix://" + state + ".sock"
	// It runs until remove: the context would end it before the lab.
	daemon := s.lab.Command(context.Background(), m.Name, s.exe, "daemon", "-H", host, "--state-dir", state)
	if err := daemon.Start(); err != nil {
		return err
	}
	s.daemons, s.hosts = append(s.daemons, daemon), append(s.hosts, host)
	return retry(ctx, func() error { return labtest.Get(host, "/_ping", nil) })
}

func (s *swarm) remove() (err error) {
	for _, daemon := range s.daemons {
		err = errors.Join(err, daemon.Process.Signal(syscall.SIGTERM))
		_ = daemon.Wait() // it was terminated
	}
	if s.registry != nil {
		err = errors.Join(err, s.registry.Close())
	}
	if s.lab == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	return errors.Join(err, s.lab.Down(ctx))
}

// docker runs a docker command on the manager and returns its output.
func (s *swarm) docker(ctx context.Context, args ...string) (string, error) {
	return s.dockerAt(ctx, s.hosts[0], args...)
}

func (s *swarm) dockerAt(ctx context.Context, host string, args ...string) (string, error) {
	out, complaint, err := labtest.RunDocker(func() *exec.Cmd {
		return labtest.CLI{Path: "docker"}.Command(ctx, host, s.dir, args...)
	})
	if err != nil {
		return "", fmt.Errorf("docker %s: %w\n%s", strings.Join(args, " "), err, complaint)
	}
	return strings.TrimSpace(out), nil
}

// retry calls try until it succeeds, for up to a minute.
func retry(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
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
