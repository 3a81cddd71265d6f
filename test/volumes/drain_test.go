//go:build linux

package volumes_test

import (
	"os/exec"
	"slices"
	"testing"
)

// drain runs skep drain through a node, and checks its exit status and its output.
func (s *swarm) drain(t *testing.T, via *node, args []string, code int, phrases ...string) {
	t.Helper()
	args = slices.Concat([]string{"drain", "--host", via.DaemonHost, "--timeout", waitTimeout.String()}, args)
	cmd := exec.CommandContext(t.Context(), s.Exe, args...)
	out, err := cmd.CombinedOutput()
	t.Logf("skep %v:\n%s", args, out)
	if cmd.ProcessState.ExitCode() != code {
		t.Fatalf("got %v, want the exit status %d", err, code)
	}
	must(t, contains(string(out), phrases...))
}

func (s *swarm) wantStopped(t *testing.T, n *node, service string) {
	t.Helper()
	if left := s.DockerAt(t, n.Host(), "ps", "--quiet", "--filter", "name="+service); left != "" {
		t.Fatalf("%s still runs on %s", service, n.Name)
	}
}

func (s *swarm) testDrainCommand(t *testing.T) {
	s.createOn(t, s.n2, "kept", "kept")
	s.drain(t, s.n1, []string{"n1"}, 1, "nothing was changed", "0 of 1 managers")

	s.drain(t, s.n1, []string{"--dry-run", "n2"}, 0, "kept.1", "n2 can be drained")
	s.drain(t, s.n1, []string{"--keep-data", "n2"}, 0, "the data of kept stays on n2", "n2 may be switched off")
	s.wantStopped(t, s.n2, "kept")
	s.Docker(t, "node", "update", "--availability", "active", "n2")
	s.wantOn(t, "kept.1", s.n2)
	if labels := s.Docker(t, "node", "inspect", "--format", "{{len .Spec.Labels}}", "n2"); labels != "0" {
		t.Error("the next drain would keep the data too")
	}

	s.drain(t, s.n2, []string{"--shutdown"}, 0)
	s.wantStopped(t, s.n2, "kept")
	s.waitForReason(t, "kept", "n2, which is shutting down")
	s.powerOff(t, s.n2)
	s.boot(t, s.n2)
	s.wantOn(t, "kept.1", s.n2)
	s.waitForCopies(t, "kept", "n2 current")
	s.waitForEngine(t, s.n2)

	s.drain(t, s.n1, []string{"n2"}, 0, "n2 may be switched off")
	s.wantStopped(t, s.n2, "kept")
	s.wantNote(t, "kept.1", note)
	s.Docker(t, "node", "update", "--availability", "active", "n2")
	s.Docker(t, "service", "rm", "kept")
}
