package sim_test

import (
	"context"
	"errors"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func run(t *testing.T, e *sim.Executor, id string) *swarmv1.Task {
	t.Helper()
	task := &swarmv1.Task{Id: id}
	if _, err := e.Start(t.Context(), task); err == nil {
		t.Error("Start succeeded without Prepare")
	}
	for range 2 { // as after a restart of the agent
		err := e.Prepare(t.Context(), task, nil)
		if _, started := e.Start(t.Context(), task); errors.Join(err, started) != nil {
			t.Fatal(err, started)
		}
	}
	return task
}

func TestExecutor_reportsHowTasksEnd(t *testing.T) {
	e := sim.New(sim.Timing{})
	done, failed, stopped, removed, left := run(t, e, "done"), run(t, e, "failed"), run(t, e, "stopped"), run(t, e, "removed"), run(t, e, "left")
	if n := len(e.Running()); n != 5 {
		t.Errorf("%d run", n)
	}
	why := &executor.ExitError{Code: 3}
	if !e.End("done", nil) || !e.End("failed", why) || e.End("failed", nil) || e.End("never", nil) {
		t.Error("End returned the wrong result")
	}
	if err := e.Wait(t.Context(), done); err != nil {
		t.Error(err)
	}
	if err := e.Wait(t.Context(), failed); !errors.Is(err, why) {
		t.Errorf("got %v", err)
	}
	if s, _, err := e.Status(t.Context(), failed); err != nil || s.GetExitCode() != 3 {
		t.Errorf("got %v, %v", s, err)
	}
	exit := (*executor.ExitError)(nil)
	if err := errors.Join(e.Stop(t.Context(), stopped), e.Stop(t.Context(), &swarmv1.Task{Id: "never"})); err != nil {
		t.Error(err)
	}
	if err := e.Wait(t.Context(), stopped); !errors.As(err, &exit) {
		t.Errorf("got %v", err)
	}
	if err := e.Remove(t.Context(), removed); err != nil {
		t.Error(err)
	}
	if err := e.Clean(t.Context(), []*swarmv1.Task{done}); err != nil {
		t.Error(err)
	}
	for _, gone := range []*swarmv1.Task{failed, removed, left} {
		if s, _, err := e.Status(t.Context(), gone); s != nil || err != nil {
			t.Errorf("task %s still has the status %v (%v)", gone.GetId(), s, err)
		}
	}
	if s, _, _ := e.Status(t.Context(), done); s == nil {
		t.Error("a task that should be kept was removed")
	}
}

func TestExecutor_delaysCanBeCanceled(t *testing.T) {
	e := sim.New(sim.Timing{Prepare: func() time.Duration { return time.Hour }})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := e.Prepare(ctx, &swarmv1.Task{Id: "a"}, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
