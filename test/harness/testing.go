//go:build linux

package harness

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/programs"
)

const (
	// AskRegistries is a variable for AddEnv. Without it, the daemons of tests run the images that their engines have.
	AskRegistries = offlineVariable + "="

	offlineVariable = "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE"
	// logsVariable names a directory that keeps the whole log of each process.
	logsVariable = "SKEP_TEST_LOGS"
	// logTail is how many bytes of a log are shown after a failure.
	logTail = 4000
)

// Machines starts machines with their engines, and no daemons. They are removed when the test ends.
func Machines(tb testing.TB, cfg lab.Config, count int) *Swarm {
	tb.Helper()
	labtest.Skip(tb)
	cfg.Exe = cmp.Or(cfg.Exe, programs.LabHelper(tb))
	return On(tb, labtest.Up(tb, cfg, count))
}

// On is like Machines, for a lab that is up. The daemons will have the restrictions of their packaged unit.
func On(tb testing.TB, l *lab.Lab) *Swarm {
	tb.Helper()
	dir, err := os.MkdirTemp("", "sw") // not tb.TempDir, whose path is too long for unix sockets
	must(tb, err)
	tb.Cleanup(func() { must(tb, os.RemoveAll(dir)) })
	s, err := New(l, labtest.Binary(tb), dir)
	must(tb, err)
	prepare(tb, s.Nodes)
	return s
}

// Grow adds a node for each machine that the lab has gained.
func (s *Swarm) Grow(tb testing.TB) {
	tb.Helper()
	known := len(s.Nodes)
	for _, m := range s.Lab.Machines()[known:] {
		s.Nodes = append(s.Nodes, s.newNode(m))
	}
	prepare(tb, s.Nodes[known:])
}

// prepare gives daemons what those of all tests have.
func prepare(tb testing.TB, nodes []*Node) {
	tb.Helper()
	unit := programs.DaemonUnit(tb)
	for _, n := range nodes {
		n.Daemon.Env = append(n.Daemon.Env, offlineVariable+"=1")
		n.Daemon.Wrapper = unit
		stopAtEnd(tb, n.Daemon)
	}
}

// Unconfine gives the daemons all rights of root. A test needs that if it restarts skep while a task has mounted one of its
// sockets: without systemd to keep the socket, skep must enter the container to replace it.
func (s *Swarm) Unconfine() {
	for _, n := range s.Nodes {
		n.Daemon.Wrapper = nil
	}
}

// TinyLab configures engines that have an image with the program tiny, and no firewall.
func TinyLab(tb testing.TB, images ...string) lab.Config {
	tb.Helper()
	labtest.Skip(tb)
	return lab.Config{Images: []string{programs.TinyImage(tb, images...)}, DockerdFlags: labtest.NoFirewall()}
}

// Docker runs a docker command on Manager, and returns its output. The test fails if the command does.
func (s *Swarm) Docker(tb testing.TB, args ...string) string {
	tb.Helper()
	return s.DockerAt(tb, s.Manager.DaemonHost, args...)
}

// DockerAt is like Docker, at another unix socket.
func (s *Swarm) DockerAt(tb testing.TB, host string, args ...string) string {
	tb.Helper()
	out, err := s.TryDocker(host, args...)
	must(tb, err)
	return out
}

// Spawn starts a program on a machine or on lab.Hub, and stops it when the test ends. Its log is NAME.log in Dir.
func (s *Swarm) Spawn(tb testing.TB, machine, name, exe string, args ...string) *labtest.Process {
	tb.Helper()
	p := &labtest.Process{Lab: s.Lab, In: machine, Exe: exe, Args: args, Log: filepath.Join(s.Dir, name+".log")}
	stopAtEnd(tb, p)
	p.Start(tb)
	return p
}

// stopAtEnd stops a process when the test ends, and checks its log. After a failure, it shows the end of the log.
func stopAtEnd(tb testing.TB, p *labtest.Process) {
	tb.Cleanup(func() {
		p.Stop(tb)
		log := p.Output()
		name := filepath.Base(p.Log)
		if dir := os.Getenv(logsVariable); dir != "" {
			path := filepath.Join(dir, tb.Name()+"-"+name)
			must(tb, os.MkdirAll(filepath.Dir(path), 0o755))
			must(tb, os.WriteFile(path, []byte(log), 0o600))
		}
		if tb.Failed() && log != "" {
			log = withoutDebug(log)
			tb.Logf("the end of %s (%s=DIR keeps all of it):\n%s", name, logsVariable, log[max(0, len(log)-logTail):])
		}
	})
}

// withoutDebug leaves out the level DEBUG, in which pings would displace all else.
func withoutDebug(log string) string {
	isDebug := func(line string) bool { return strings.Contains(line, " level=DEBUG ") }
	return strings.Join(slices.DeleteFunc(strings.Split(log, "\n"), isDebug), "\n")
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}
