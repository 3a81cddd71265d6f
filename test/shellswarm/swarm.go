//go:build linux

package shellswarm

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/programs"
)

// waitTimeout detects hangs. It does not measure speed.
const waitTimeout = 5 * time.Minute

// Swarm is a lab whose machines run skep daemon. It is removed when its test ends.
type Swarm struct {
	T   *testing.T
	Lab *lab.Lab
	// Exe is $SKEP in scripts. Dir is their working directory, with the state directory and the log of each machine.
	Exe, Dir string
	// Manager is the machine whose daemon gets the commands of scripts.
	Manager string
	Daemons map[string]*labtest.Process
	// DaemonEnv and DaemonFlags are added when a daemon starts, and ScriptEnv when a script does.
	DaemonEnv, DaemonFlags, ScriptEnv []string

	unit []string // see programs.DaemonUnit
}

// New starts the machines, without daemons.
func New(t *testing.T, cfg lab.Config, machines int) *Swarm {
	labtest.Skip(t)
	cfg.Exe = programs.LabHelper(t)
	s := &Swarm{T: t, Exe: labtest.Binary(t), Daemons: map[string]*labtest.Process{}, Manager: "n1"}
	s.unit = programs.DaemonUnit(t)
	s.Lab = labtest.Up(t, cfg, machines)
	s.Dir = filepath.Join(s.Lab.Dir(), "skep")
	s.Must(os.Mkdir(s.Dir, 0o700))
	return s
}

// Form starts all daemons and joins them. The first machines become managers.
func (s *Swarm) Form(managers int) {
	first := s.Lab.Machines()[0].Addr.String()
	for i, m := range s.Lab.Machines() {
		s.Start(m.Name, s.Exe)
		role := "worker"
		if i < managers {
			role = "manager"
		}
		if i == 0 {
			s.Run("docker swarm init --advertise-addr " + first)
		} else {
			s.Run(fmt.Sprintf("docker -H %s swarm join --token $(docker swarm join-token -q %s) %s", s.Host(m.Name), role, first))
		}
	}
}

// Serve answers HTTP requests on port 80 of the hub's address, until the test ends.
func (s *Swarm) Serve(hub string, handler http.Handler) {
	listener, err := s.Lab.Listen(s.T.Context(), netip.MustParseAddrPort(hub+":80"))
	s.Must(err)
	server := &http.Server{Handler: handler, ReadHeaderTimeout: waitTimeout}
	go func() { _ = server.Serve(listener) }()
	s.T.Cleanup(func() { _ = server.Close() })
}

// Process starts a program, and stops it when the test ends. Its output goes to the machine's log.
func (s *Swarm) Process(machine, exe string, args ...string) *labtest.Process {
	p := &labtest.Process{Lab: s.Lab, In: machine, Exe: exe, Args: args, Log: filepath.Join(s.Dir, machine+".log")}
	p.Start(s.T)
	s.T.Cleanup(func() {
		if p.Stop(s.T); s.T.Failed() {
			s.T.Logf("last log lines of %s:\n%s", machine, p.Tail(1500))
		}
	})
	return p
}

// Host returns the socket of a machine's daemon, as in DOCKER_HOST.
func (s *Swarm) Host(name string) string { return "unix://" + filepath.Join(s.Dir, name+".sock") }

// Start starts a machine's daemon with the restrictions of its packaged unit, and waits until it answers.
func (s *Swarm) Start(name, exe string) {
	env := []string{"NO_PROXY=*", "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1"}
	command := []string{exe, "daemon", "--state-dir", filepath.Join(s.Dir, name), "-H", s.Host(name)}
	s.Daemons[name] = s.Process(name, "env", slices.Concat(s.DaemonEnv, env, s.unit, command, s.DaemonFlags)...)
	s.Eventually(func() error { return labtest.Get(s.Host(name), "/_ping", nil) })
}

// Crash cuts the power of machines.
func (s *Swarm) Crash(names ...string) { s.Must(s.Lab.Crash(s.T.Context(), names...)) }

// Boot starts machines and their daemons after Crash.
func (s *Swarm) Boot(names ...string) {
	s.Must(s.Lab.Start(s.T.Context(), names...))
	for _, name := range names {
		s.Start(name, s.Exe)
	}
}

// Try runs a script on a machine or on lab.Hub, and returns all that it has printed.
func (s *Swarm) Try(machine, script string) (string, error) {
	ctx, cancel := context.WithTimeout(s.T.Context(), waitTimeout)
	defer cancel()
	env := []string{"-C", s.Dir, "SKEP=" + s.Exe, "DOCKER_CONFIG=" + s.Dir, "DOCKER_HOST=" + s.Host(s.Manager)}
	out, err := s.Lab.Command(ctx, machine, "env", slices.Concat(env, s.ScriptEnv, []string{"sh", "-c", script})...).CombinedOutput()
	return string(out), Check(err == nil, fmt.Sprintf("%s: %v: %s", script, err, out))
}

// In is like Try, and ends the test if the script fails.
func (s *Swarm) In(machine, script string) string {
	s.T.Helper()
	out, err := s.Try(machine, script)
	s.Must(err)
	return out
}

// Run is like In, in the lab's LAN.
func (s *Swarm) Run(script string) string {
	s.T.Helper()
	return s.In(lab.Hub, script)
}

// Until repeats a script in the lab's LAN until it succeeds, and returns its last output.
func (s *Swarm) Until(script string) (out string) {
	s.T.Helper()
	s.Eventually(func() (err error) {
		out, err = s.Try(lab.Hub, script)
		return err
	})
	return out
}

// Eventually repeats check until it returns nil.
func (s *Swarm) Eventually(check func() error) {
	s.T.Helper()
	labtest.Eventually(s.T, waitTimeout, check)
}

// Must ends the test after an error.
func (s *Swarm) Must(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

// Check returns an error with a text, unless ok is true.
func Check(ok bool, otherwise string) error {
	if ok {
		return nil
	}
	return errors.New(otherwise)
}
