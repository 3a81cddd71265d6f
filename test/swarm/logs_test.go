//go:build linux

package swarm_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"testing"
	"time"
)

// TestLogs follows a service with a task on each node through an update, a restart of a worker's skep, and the loss
// of the leader.
func TestLogs(t *testing.T) {
	const nodes = 4
	s := newCluster(t, nodes, image)
	first, second, third, work := s.newNode(t, 1), s.newNode(t, 2), s.newNode(t, 3), s.newNode(t, 4)
	first.docker("swarm", "init", "--advertise-addr", first.addr).ok(t)
	second.join(t, first, "manager")
	third.join(t, first, "manager")
	work.join(t, first, "worker")
	first.waitForMembers(t, map[string]string{first.name: manager, second.name: manager, third.name: manager, work.name: worker})
	leader, others := leaderOf(t, first, second, third)
	client := others[0]
	client.docker("service", "create", "--detach", "--no-resolve-image", "--name", "clock", "--mode", "global",
		"--update-parallelism", "0", image, "tiny", "tick", "20ms").ok(t)

	follower, followed := client.follow(t, s.clis[0], "service", "logs", "--follow", "--timestamps", "clock"), tickCounts{}
	readUntil := func(what string, done func(task string, at time.Time) bool) {
		t.Helper()
		deadline := time.Now().Add(waitTimeout)
		for !done(followed.add(t, follower.next(t))) {
			if time.Now().After(deadline) {
				t.Fatalf("waiting for %s; got %v", what, followed)
			}
		}
	}
	awaitNewLines := func(tasks int) {
		t.Helper()
		now, writing := time.Now(), map[string]bool{}
		readUntil("new lines", func(task string, at time.Time) bool {
			if at.After(now) {
				writing[task] = true
			}
			return len(writing) >= tasks
		})
	}
	awaitNewLines(nodes)
	client.docker("service", "update", "--detach", "--no-resolve-image", "--force", "clock").ok(t)
	readUntil("the new tasks", func(string, time.Time) bool { return len(followed) >= 2*nodes })
	work.restart(t)
	awaitNewLines(nodes)
	leader.kill(t)
	awaitNewLines(nodes - 1)
	leader.start(t)
	awaitNewLines(nodes)

	// The past log is in the order of time, and the follower has missed no last lines of a task.
	var log result
	eventually(t, func() error {
		log = client.docker("service", "logs", "--timestamps", "clock")
		return log.asError()
	})
	past, previous := tickCounts{}, time.Time{}
	for line := range strings.Lines(log.out) {
		_, at := past.add(t, line)
		if at.Before(previous) {
			t.Fatalf("%q comes after a line of %v", line, previous)
		}
		previous = at
	}
	if len(past) < 2*nodes {
		t.Errorf("the past log has only %v", past)
	}
	readUntil(fmt.Sprint(past), func(string, time.Time) bool {
		maps.DeleteFunc(past, func(task string, lines int) bool { return followed[task] >= lines })
		return len(past) == 0
	})

	// A log that its own manager cuts does not look complete.
	cut := client.command(t.Context(), s.clis[0], "service", "logs", "--follow", "--raw", "--tail", "0", "clock")
	out, err := cut.StdoutPipe()
	if err := errors.Join(err, cut.Start()); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	client.daemon.Stop(t)
	_, _ = io.Copy(io.Discard, out) // Wait returns the result
	if cut.Wait() == nil {
		t.Error("the command succeeded, although its manager has stopped")
	}
}

// tickCounts has the number of lines of each task.
type tickCounts map[string]int

// add counts a line, which must be the next one of its task.
func (c tickCounts) add(t *testing.T, line string) (task string, at time.Time) {
	t.Helper()
	var stamp string
	var number int
	if _, err := fmt.Sscanf(line, "%s %s | tick %d", &stamp, &task, &number); err != nil {
		t.Fatalf("%q: %v", line, err)
	}
	task, _, _ = strings.Cut(task, "@")
	c[task]++
	at, err := time.Parse(time.RFC3339Nano, stamp)
	if err != nil || number != c[task] {
		t.Fatalf("got %q, want line %d of that task (%v)", line, c[task], err)
	}
	return task, at
}
