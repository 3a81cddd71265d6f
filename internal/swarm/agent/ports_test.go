package agent_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// engineWithTakenPort cannot start the first containers that it prepares.
type engineWithTakenPort struct {
	*sim.Executor
	failures int32
	prepared atomic.Int32
}

func (e *engineWithTakenPort) Prepare(ctx context.Context, t *swarmv1.Task, files []executor.File) error {
	e.prepared.Add(1)
	return e.Executor.Prepare(ctx, t, files)
}

func (e *engineWithTakenPort) Start(ctx context.Context, t *swarmv1.Task) (extension.Readiness, error) {
	if e.prepared.Load() <= e.failures {
		return extension.Started, &executor.SetupError{Err: errors.New("the port is taken")}
	}
	return e.Executor.Start(ctx, t)
}

func TestAgent_preparesATaskAgainWhileItsPortIsTaken(t *testing.T) {
	t.Parallel()
	b := newFakeManager(t)
	for node, failures := range map[string]int32{"n1": 2, "n2": 6} {
		b.runAgent(t, node, "", &engineWithTakenPort{Executor: sim.New(sim.Timing{}), failures: failures})
		b.change(node, func(w *fakeNode) { w.assign(newTask("a")) })
	}
	b.waitFor(t, "n1", allRun)
	b.waitFor(t, "n2", func(w *fakeNode) bool { return w.tasks["a"].GetStatus().GetErr() == "the port is taken" })
}
