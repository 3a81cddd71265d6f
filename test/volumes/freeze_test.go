//go:build linux

package volumes_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/programs"
)

// TestFreeze_isNoIllHealthAndEndsWithSkep suspends a node's skep during a freeze, and later kills it.
func TestFreeze_isNoIllHealthAndEndsWithSkep(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, "worker")
	s.Docker(t, "swarm", "update", "--dispatcher-heartbeat", "30s")
	must(t, s.Lab.Load(t.Context(), labtest.ImageTar(t, "shell:1", programs.WithLibraries(t, "/bin/sh", "/bin/sleep"))))
	// The health check writes, because a sync of unchanged data freezes nothing.
	s.Docker(t, createArgs("db", "data", "--label", "skep.standby=1s", "--constraint", "node.hostname!=n1",
		"--health-cmd", "echo >/data/changed; test ! -e /data/sick", "--health-interval", "500ms", "--health-retries", "2",
		"--stop-grace-period", "1s", "shell:1", "/bin/sleep", "1000")...)
	writer := s.running(t, "db.1")
	home := s.node(writer.Node)
	writePayload(t, home.volumeDir("data"), 3000, 1) // so that a freeze lasts long enough to be caught
	wantHealthy := func() {
		t.Helper()
		eventually(t, func() error {
			got := s.DockerAt(t, home.Host(), "inspect", "--format", "{{.State.Status}} {{.State.Health.Status}}", writer.Name)
			return contains(got, "running healthy")
		})
	}
	s.waitForStandby(t, "data", map[*node]*node{s.n2: s.n3, s.n3: s.n2}[home], time.Now())
	for range 30 { // some of them meet a freeze
		s.Docker(t, "exec", "db.1", "/bin/sleep", "0")
	}
	pid := s.daemonPID(t, home)
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }() // after a failure, it must be able to stop
	for _, signal := range []syscall.Signal{syscall.SIGCONT, syscall.SIGKILL} {
		s.suspendWhileFrozen(t, home, pid, writer)
		must(t, syscall.Kill(pid, signal))
		wantHealthy()
	}
	<-home.Daemon.Done()
	home.Daemon.Start(t)
	must(t, os.WriteFile(home.volumeDir("data")+"/sick", nil, 0o644))
	eventually(t, func() error { return contains(s.Docker(t, "service", "ps", "--no-trunc", "db"), "unhealthy container") })
}

// suspendWhileFrozen suspends a node's skep during a freeze, and returns when the writer is unhealthy. It tries again
// if the freeze has caught a running health check: the engine waits for that one, and starts no other.
func (s *swarm) suspendWhileFrozen(t *testing.T, n *node, pid int, writer labtest.Task) {
	t.Helper()
	group := filepath.Join(s.Lab.Name(), n.Name, s.DockerAt(t, n.Host(), "inspect", "--format", "{{.Id}}", writer.Name))
	read := func(v1, v2 string) string {
		one, _ := os.ReadFile(filepath.Join("/sys/fs/cgroup/freezer", group, v1))
		two, _ := os.ReadFile(filepath.Join("/sys/fs/cgroup", group, v2))
		return string(one) + string(two)
	}
	isFrozenAlone := func() bool {
		state := read("freezer.state", "cgroup.freeze")
		processes := read("cgroup.procs", "cgroup.procs")
		return (state == "FROZEN\n" || state == "1\n") && strings.Count(processes, "\n") == 1
	}
	for began := time.Now(); time.Since(began) < waitTimeout; time.Sleep(2 * time.Millisecond) {
		if !isFrozenAlone() {
			continue
		}
		must(t, syscall.Kill(pid, syscall.SIGSTOP))
		for ; isFrozenAlone(); time.Sleep(100 * time.Millisecond) { // the watchdog ends the freeze
			if s.DockerAt(t, n.Host(), "inspect", "--format", "{{.State.Health.Status}}", writer.Name) == "unhealthy" {
				return
			}
		}
		must(t, syscall.Kill(pid, syscall.SIGCONT))
	}
	t.Fatal("no freeze has made the writer unhealthy")
}
