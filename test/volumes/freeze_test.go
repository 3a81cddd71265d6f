//go:build linux

package volumes_test

import (
	"os"
	"path/filepath"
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
	s.docker(t, "swarm", "update", "--dispatcher-heartbeat", "30s")
	must(t, s.lab.Load(t.Context(), labtest.ImageTar(t, "shell:1", programs.WithLibraries(t, "/bin/sh", "/bin/sleep"))))
	s.docker(t, createArgs("db", "data", "--label", "skep.standby=1s", "--constraint", "node.hostname!=n1",
		"--health-cmd", "test ! -e /data/sick", "--health-interval", "500ms", "--health-retries", "2",
		"--stop-grace-period", "1s", "shell:1", "/bin/sleep", "1000")...)
	writer := s.running(t, "db.1")
	home := s.node(writer.Node)
	writePayload(t, home.volumeDir("data"), 3000, 1) // so that a freeze lasts long enough to be caught
	wantHealth := func(want string) {
		t.Helper()
		eventually(t, func() error {
			got := s.dockerAt(t, home.Host(), "inspect", "--format", "{{.State.Status}} {{.State.Health.Status}}", writer.Name)
			return contains(got, "running "+want)
		})
	}
	pid := s.daemonPID(t, home)
	for _, signal := range []syscall.Signal{syscall.SIGCONT, syscall.SIGKILL} {
		s.suspendWhileFrozen(t, home, pid, writer)
		wantHealth("unhealthy")
		must(t, syscall.Kill(pid, signal))
		wantHealth("healthy")
	}
	<-home.daemon.Done()
	home.daemon.Start(t)
	must(t, os.WriteFile(home.volumeDir("data")+"/sick", nil, 0o644))
	eventually(t, func() error { return contains(s.docker(t, "service", "ps", "--no-trunc", "db"), "unhealthy container") })
}

func (s *swarm) suspendWhileFrozen(t *testing.T, n *node, pid int, writer labtest.Task) {
	t.Helper()
	group := filepath.Join(s.lab.Name(), n.Name, s.dockerAt(t, n.Host(), "inspect", "--format", "{{.Id}}", writer.Name))
	isFrozen := func() bool {
		v1, _ := os.ReadFile("/sys/fs/cgroup/freezer/" + group + "/freezer.state")
		v2, _ := os.ReadFile("/sys/fs/cgroup/" + group + "/cgroup.freeze")
		return string(v1) == "FROZEN\n" || string(v2) == "1\n"
	}
	for began := time.Now(); time.Since(began) < waitTimeout; time.Sleep(2 * time.Millisecond) {
		if !isFrozen() {
			continue
		}
		must(t, syscall.Kill(pid, syscall.SIGSTOP))
		if time.Sleep(500 * time.Millisecond); isFrozen() {
			return
		}
		must(t, syscall.Kill(pid, syscall.SIGCONT))
	}
	t.Fatal("the writer was never frozen")
}
