//go:build linux

package volumes_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestPolicies tries the limits of moves, and the ways to start without the data.
func TestPolicies(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, "worker", "--volume-move-limit", "1MiB")
	step(t, "empty volumes on all nodes do not block", s.testEmptyCopies)
	step(t, "each slot finds its volume after scaling down and up", s.testSlots)
	step(t, "a constraint takes the data along", s.testConstraint)
	step(t, "a volume above the limit waits for the command", s.testLimit)
	step(t, "skep drain keeps or moves the data, and a shutdown keeps it", s.testDrainCommand)
	step(t, "the label and give-up start without the data", s.testLeaving)
	step(t, "replicas wait after node rm", s.testNodeRemoval)
}

func (s *swarm) testEmptyCopies(t *testing.T) {
	for _, n := range s.nodes() {
		eventually(t, func() error { // the manager learns the name of an engine a moment after its node has joined
			_, err := s.CLI.Output(s.Manager.DaemonHost, s.Dir, "volume", "create", n.Name+"/empty")
			return err
		})
	}
	s.create(t, "empty", "empty")
	s.wantNote(t, "empty.1", "")
	s.Docker(t, "service", "rm", "empty")
}

func (s *swarm) testSlots(t *testing.T) {
	s.create(t, "shard", "shard-{{.Task.Slot}}", "--replicas", "3")
	replicas := []string{"shard.1", "shard.2", "shard.3"}
	for _, replica := range replicas {
		s.Docker(t, "exec", s.running(t, replica).Name, "tiny", "write", "/data/note", replica)
	}
	// Without volumes, the replica on the fullest node would be removed first.
	first := s.running(t, "shard.1")
	s.crowd(t, s.node(first.Node))
	s.Docker(t, "service", "scale", "--detach", "shard=1")
	s.waitUntilStopped(t, "shard.2.")
	s.waitUntilStopped(t, "shard.3.")
	if now := s.running(t, "shard.1"); now != first {
		t.Errorf("scaling down has replaced %v by %v", first, now)
	}
	s.Docker(t, "service", "scale", "--detach", "shard=0")
	s.waitUntilStopped(t, "shard.")
	s.Docker(t, "service", "scale", "--detach", "shard=3")
	for _, replica := range replicas {
		s.wantNote(t, replica, replica)
	}
	s.Docker(t, "service", "rm", "shard", "crowd")
}

func (s *swarm) testConstraint(t *testing.T) {
	s.createOn(t, s.n2, "small", "small")
	old := s.running(t, "small.1")
	s.update(t, "small", "--constraint-add", "node.hostname==n3")
	s.waitForReplacement(t, "small.1", old)
	s.wantNote(t, "small.1", note)
	s.waitForCopies(t, "small", "n3 current", "n2 moved")
	s.wantOneAtATime(t, "small.1")
	s.Docker(t, "volume", "rm", "n2/small")
	s.waitForCopies(t, "small", "n3 current")
	s.Docker(t, "service", "rm", "small")
}

func (s *swarm) testLimit(t *testing.T) {
	s.createOn(t, s.n2, "large", "large")
	writePayload(t, s.n2.volumeDir("large"), 2, 1<<20)
	old := s.running(t, "large.1")
	s.drain(t, s.n1, []string{"n2"}, 1, "nothing was changed", "large of large.1 cannot move", "--keep-data")
	s.Docker(t, "node", "update", "--availability", "drain", "n2")
	s.waitForReason(t, "large", "volume large on n2", "--volume-move-limit", "skep volume move large")
	if now, err := s.runningTask("large.1"); now != old {
		t.Errorf("%v has not run on: %v, %v", old, now, err)
	}
	s.skepVolume(t, "move", "large", "n3")
	s.wantOn(t, "large.1", s.n3)
	s.wantNote(t, "large.1", note)
	s.Docker(t, "node", "update", "--availability", "active", "n2")
	s.Docker(t, "service", "rm", "large")
}

func (s *swarm) testLeaving(t *testing.T) {
	s.createOn(t, s.n2, "cache", "cache", "--label", "skep.volume-policy=leave")
	s.createOn(t, s.n2, "lost", "lost")
	if out, err := s.trySkepVolume("give-up", "--yes", "lost"); err == nil {
		t.Fatalf("a volume was given up while its task ran: %s", out)
	}
	old := s.running(t, "cache.1")
	s.cut(t, s.n2)
	s.waitForReplacement(t, "cache.1", old)
	s.wantNote(t, "cache.1", "")
	s.waitForReason(t, "lost", "waits for the volume lost on n2")
	s.skepVolume(t, "give-up", "--yes", "lost")
	s.wantNote(t, "lost.1", "")
	s.wantGiveUpTraced(t, "lost", s.n2)
	s.Docker(t, "exec", "lost.1", "tiny", "write", "/data/note", "newer")
	current := s.running(t, "lost.1")

	s.reconnect(t, s.n2)
	s.update(t, "lost", "--force")
	s.waitForReplacement(t, "lost.1", current)
	s.wantNote(t, "lost.1", "newer")
	s.waitForCopies(t, "lost", current.Node+" current", "n2 given-up")

	// Nothing was deleted, so the user can go back.
	s.Docker(t, "service", "scale", "--detach", "lost=0")
	s.waitUntilStopped(t, "lost.")
	s.retrySkepVolume(t, "use", "--yes", "lost", "n2") // until the manager knows that the task has stopped
	s.Docker(t, "service", "scale", "--detach", "lost=1")
	s.wantNote(t, "lost.1", note)
	s.Docker(t, "service", "rm", "cache", "lost")
}

func (s *swarm) testNodeRemoval(t *testing.T) {
	s.createOn(t, s.n3, "orphan", "orphan")
	s.createOn(t, s.n3, "patient", "patient")
	s.powerOff(t, s.n3)
	s.waitForReason(t, "orphan", "waits for the volume orphan on n3, which is down")
	s.Docker(t, "node", "rm", "n3")
	s.waitForReason(t, "orphan", "on n3, which was removed", "skep volume give-up orphan")
	s.wantListed(t, "on n3, which was removed")
	s.skepVolume(t, "give-up", "--yes", "orphan")
	s.wantNote(t, "orphan.1", "")
	s.wantGiveUpTraced(t, "orphan", s.n3)
	s.Docker(t, "exec", "orphan.1", "tiny", "write", "/data/note", "newer")
	current := s.running(t, "orphan.1")

	// The machine returns as a new node, with the old copy.
	must(t, os.RemoveAll(s.n3.StateDir))
	s.boot(t, s.n3)
	must(t, s.Join(s.n3.Node, "worker"))
	s.waitForNode(t, s.n3, "ready")
	s.wantNote(t, "patient.1", note) // found by its token
	s.update(t, "orphan", "--constraint-add", "node.hostname==n3")
	s.waitForReason(t, "orphan", "waits for the volume orphan on "+current.Node)
	s.waitForCopies(t, "orphan", current.Node+" current", "n3 given-up")
	if out, err := s.trySkepVolume("move", "orphan", "n3"); err == nil {
		t.Fatalf("a move has replaced data that exists nowhere else: %s", out)
	}
	s.skepVolume(t, "move", "--replace", "--yes", "orphan", "n3")
	s.wantNote(t, "orphan.1", "newer")
}

// wantGiveUpTraced waits until an event and a line of the audit log report that a volume was given up.
func (s *swarm) wantGiveUpTraced(t *testing.T, volume string, n *node) {
	t.Helper()
	eventually(t, func() error {
		until := fmt.Sprint(time.Now().Unix())
		events := s.Docker(t, "events", "--since", "1", "--until", until, "--filter", "type=volume", "--filter",
			"event=give-up", "--format", "{{.Actor.Attributes.name}} on {{.Actor.Attributes.node}}")
		return contains(events, volume+" on "+n.Name)
	})
	eventually(t, func() error {
		log, err := os.ReadFile(filepath.Join(s.Manager.StateDir, "audit.log"))
		for entry := range strings.Lines(string(log)) {
			if contains(entry, "/give-up", `"name":"`+volume+`"`, `"ok"`) == nil {
				return nil
			}
		}
		return fmt.Errorf("the audit log has no line for volume %s: %v\n%s", volume, err, log)
	})
}
