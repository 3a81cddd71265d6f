//go:build linux

package executor_test

import (
	"errors"
	"testing"

	"github.com/skep/skep/internal/swarm/agent/executor"
)

func TestTasks(t *testing.T) {
	s := newTestEngine(t)
	for _, test := range []struct {
		name string
		run  func(*testing.T, *testEngine)
	}{
		{"run until they are stopped, and are removed completely", stopped},
		{"report their exit status", exitStatus},
		{"have logs", logs},
		{"have logs with long lines", longLines},
		{"have logs that can be followed", followedLogs},
		{"are running once they are healthy", health},
		{"have a grace period", gracePeriod},
		{"can read their secrets", secrets},
		{"resolve each other by name", networks},
		{"have persistent volumes", mounts},
		{"publish ports", ports},
		{"can use the engine's own networks", hostNetwork},
		{"are rejected with a reason", rejected},
		{"are taken over after a crash of the agent at any point", agentCrashes},
		{"are cleaned up after a crash", cleanup},
		{"survive an engine restart", engineRestarts},
	} {
		t.Run(test.name, func(t *testing.T) {
			test.run(t, s)
			if left := s.containers(t); len(left) > 0 {
				t.Errorf("leftover containers: %v", left)
			}
			if left := s.networksLeft(t); len(left) > 0 {
				t.Errorf("leftover networks: %v", left)
			}
			if left := s.filesLeft(t); len(left) > 0 {
				t.Errorf("leftover files: %v", left)
			}
		})
	}
}

func stopped(t *testing.T, s *testEngine) {
	ctx := timeoutContext(t)
	e, _ := s.executor(t)
	web := task("web", "sleep")
	must(t, e.Prepare(ctx, web, nil))
	must(t, startError(e.Start(ctx, web)))
	status, ports, err := e.Status(ctx, web)
	must(t, err)
	if status.GetPid() == 0 || len(status.GetContainerId()) != 64 || ports != nil {
		t.Errorf("status %v, ports %v", status, ports)
	}
	must(t, e.Stop(ctx, web))
	if err := e.Wait(ctx, web); err != nil && !errors.As(err, new(*executor.ExitError)) { // the task may have got the signal before it could handle it
		t.Errorf("Wait = %v", err)
	}
	must(t, e.Remove(ctx, web))
	must(t, e.Stop(ctx, web))
	must(t, e.Remove(ctx, web))
}

func exitStatus(t *testing.T, s *testEngine) {
	ctx := timeoutContext(t)
	e, _ := s.executor(t)
	job := task("job", "exit", "3", "200ms")
	must(t, e.Prepare(ctx, job, nil))
	must(t, startError(e.Start(ctx, job)))
	err := e.Wait(ctx, job)
	if exit := new(executor.ExitError); !errors.As(err, &exit) || exit.Code != 3 || err.Error() != "task: non-zero exit (3)" {
		t.Errorf("Wait = %v", err)
	}
	must(t, e.Remove(ctx, job))
}
