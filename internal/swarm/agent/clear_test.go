package agent_test

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
)

// configuredEngine records for which node it is cleaned.
type configuredEngine struct {
	*sim.Executor
	node    string
	cleaned []string
}

func (o *configuredEngine) Configure(_ context.Context, n *swarmv1.Node) error {
	o.node = n.GetId()
	return nil
}

func (o *configuredEngine) Clean(ctx context.Context, tasks []*swarmv1.Task) error {
	o.cleaned = append(o.cleaned, o.node)
	return o.Executor.Clean(ctx, tasks)
}

func TestClear_removesTheNodesTasksAfterARestart(t *testing.T) {
	t.Parallel()
	b, engine, dir := newFakeManager(t), sim.New(sim.Timing{}), t.TempDir()
	stop := b.runAgent(t, "n1", dir, engine)
	b.change("n1", func(w *fakeNode) { w.assign(newTask("a")) })
	b.waitFor(t, "n1", allRun)
	stop()
	o := &configuredEngine{Executor: engine}
	if err := agent.Clear(t.Context(), o, dir, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(o.cleaned, []string{"n1"}) || len(engine.Running()) > 0 {
		t.Errorf("cleaned: %q; running: %v", o.cleaned, engine.Running())
	}
}

// slowStopEngine has tasks that do not stop; they can only be removed.
type slowStopEngine struct{ *sim.Executor }

func (s slowStopEngine) Stop(ctx context.Context, _ *swarmv1.Task) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestClear_removesTasksThatExceedTheGracePeriod(t *testing.T) {
	t.Parallel()
	b, engine, dir := newFakeManager(t), sim.New(sim.Timing{}), t.TempDir()
	stop := b.runAgent(t, "n1", dir, engine)
	b.change("n1", func(w *fakeNode) { w.assign(newTask("a")) })
	b.waitFor(t, "n1", allRun)
	stop()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if err := agent.Clear(ctx, slowStopEngine{engine}, dir, slog.New(slog.DiscardHandler)); err != nil {
			t.Error(err)
		}
	})
	if left := engine.Running(); len(left) > 0 {
		t.Errorf("%v run", left)
	}
}
