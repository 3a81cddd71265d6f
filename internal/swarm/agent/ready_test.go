package agent_test

import (
	"context"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// slowEngine has tasks that accept no connections until ready is closed, and tasks that finish
// before that.
type slowEngine struct {
	*sim.Executor
	ready chan struct{}
}

func (e slowEngine) Start(ctx context.Context, t *swarmv1.Task) (extension.Readiness, error) {
	if t.GetId() == "short" {
		return extension.Started, executor.ErrFinished
	}
	_, err := e.Executor.Start(ctx, t)
	return extension.Awaited, err
}

func (e slowEngine) AwaitReady(ctx context.Context, _ *swarmv1.Task) error {
	select {
	case <-e.ready:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestAgent_reportsThatATaskIsReadyAlsoAfterItsRestart(t *testing.T) {
	t.Parallel()
	b, engine, dir := newFakeManager(t), slowEngine{sim.New(sim.Timing{}), make(chan struct{})}, t.TempDir()
	stop := b.runAgent(t, "n1", dir, engine)
	b.change("n1", func(w *fakeNode) { w.assign(newTask("web")); w.assign(newTask("short")) })
	is := func(id string, state swarmv1.TaskState, message string) func(*fakeNode) bool {
		return func(w *fakeNode) bool {
			s := w.tasks[id].GetStatus()
			return s.GetState() == state && s.GetMessage() == message
		}
	}
	b.waitFor(t, "n1", is("short", swarmv1.TaskState_COMPLETE, "finished"))
	b.waitFor(t, "n1", is("web", running, extension.Awaited.Message()))
	stop()
	b.runAgent(t, "n1", dir, engine)
	close(engine.ready)
	b.waitFor(t, "n1", is("web", running, extension.Ready.Message()))
}
