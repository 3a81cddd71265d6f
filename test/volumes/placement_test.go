//go:build linux

package volumes_test

import (
	"fmt"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

// notOnN2 keeps a service away from the failures of testPostgres.
const notOnN2 = "--constraint=node.hostname!=n2"

// crowd gives a node more tasks than any other, so that only data can be the reason to choose it.
func (s *swarm) crowd(t *testing.T, n *node) {
	t.Helper()
	s.Docker(t, "service", "create", "--detach", "--no-resolve-image", "--name", "crowd", "--replicas", "2",
		"--network", "host", "--constraint", "node.hostname=="+n.Name, image, "tiny", "sleep")
	s.wantOn(t, "crowd.2", n)
}

// testPlacement keeps data on n3, while n1 has fewer tasks.
func testPlacement(t *testing.T, s *swarm) {
	s.crowd(t, s.n3)
	s.createOn(t, s.n3, "notes", "notes", notOnN2)

	step(t, "after a scale to 0 and 1", func(t *testing.T) {
		s.Docker(t, "service", "scale", "--detach", "notes=0")
		s.waitUntilStopped(t, "notes.")
		s.Docker(t, "service", "scale", "--detach", "notes=1")
		s.wantNote(t, "notes.1", note)
	})
	step(t, "after the service was removed and created again", func(t *testing.T) {
		s.Docker(t, "service", "rm", "notes")
		// This program ignores SIGTERM, so that a task which started too early would overlap with it.
		s.Docker(t, createArgs("notes", "notes", notOnN2, "--stop-grace-period", "1s", image, "tiny", "stay")...)
		s.wantNote(t, "notes.1", note)
		s.wantOneAtATime(t, "notes.1")
	})
	step(t, "start-first stops the old writer first, and warns", func(t *testing.T) {
		old := s.running(t, "notes.1")
		out, err := s.CLI.Command(t.Context(), s.Manager.DaemonHost, s.Dir, "service", "update", "--detach", "--no-resolve-image",
			"--update-order", "start-first", "--args", "tiny sleep", "notes").CombinedOutput()
		must(t, contains(string(out), "start-first", "volume notes"))
		must(t, err)
		s.waitForReplacement(t, "notes.1", old)
		s.wantOn(t, "notes.1", s.n3)
		s.wantOneAtATime(t, "notes.1")
	})
	t.Run("a job", func(t *testing.T) {
		s.Docker(t, createArgs("backup", "notes", notOnN2, "--mode", "replicated-job", image, "tiny", "cat", "/data/note")...)
		eventually(t, func() error {
			var tasks []struct{ Status struct{ State string } }
			err := labtest.Get(s.Manager.DaemonHost, "/tasks?"+labtest.Filters("service=backup"), &tasks)
			if err == nil && (len(tasks) != 1 || tasks[0].Status.State != "complete") {
				err = fmt.Errorf("the job has the tasks %v, want one that is complete", tasks)
			}
			return err
		})
	})
	t.Run("a second service", func(t *testing.T) {
		s.create(t, "second", "notes", notOnN2)
		s.wantNote(t, "second.1", note)
	})
	t.Run("docker run", func(t *testing.T) {
		s.DockerAt(t, s.n1.Host(), "volume", "create", "notes") // an empty one of the same name
		if got := s.Docker(t, "run", "--rm", "-v", "notes:/data", image, "tiny", "cat", "/data/note"); got != note {
			t.Errorf("the container has read %q, want %q", got, note)
		}
	})
	t.Run("a volume that was filled by hand", func(t *testing.T) {
		s.fill(t, s.n3, "filled", note)
		s.create(t, "filled", "filled", notOnN2)
		s.wantNote(t, "filled.1", note)
	})
	t.Run("two filled copies wait for skep volume use", func(t *testing.T) {
		s.fill(t, s.n1, "twins", "wrong")
		s.fill(t, s.n3, "twins", note)
		s.create(t, "twins", "twins", notOnN2)
		s.waitForReason(t, "twins", "n1", "n3", "skep volume use twins")
		s.skepVolume(t, "use", "--yes", "twins", "n3")
		s.wantNote(t, "twins.1", note)
		s.waitForCopies(t, "twins", "n3 current", "n1 found")
	})
}
