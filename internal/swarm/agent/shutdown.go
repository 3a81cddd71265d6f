package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/model/extension"
)

const (
	// moveTimeout is how long a machine that shuts down waits for the managers to replace its tasks.
	moveTimeout = 2 * time.Minute
	// shutdownInterval is the time between two looks at the tasks that are left.
	shutdownInterval = 250 * time.Millisecond
)

// shutdownStage is how far the shutdown of the machine has come.
type shutdownStage uint8

const (
	noShutdown       shutdownStage = iota
	awaitingManagers               // they drain the node
	stoppingReplicas               // from here on, the agent stops tasks by itself
	stoppingAll
)

// stops reports whether the agent stops a task in this stage. Tasks of global services have no slot.
func (s shutdownStage) stops(t *swarmv1.Task) bool {
	return t.GetSpec().GetAttachment() == nil && (s == stoppingAll || (s == stoppingReplicas && t.GetSlot() > 0))
}

// ShutDown blocks until no task runs, because the machine shuts down. It asks the managers to drain the node. If they
// are away or take too long, it stops the tasks by itself. The agent starts no task afterwards.
func (a *Agent) ShutDown(ctx context.Context) error {
	w := a.worker
	if w == nil {
		return nil
	}
	deadline := time.Now().Add(moveTimeout)
	err := a.shutDownUntil(ctx, awaitingManagers, func() bool {
		return len(w.startedTasks(stoppingAll)) == 0 || a.inOutage.Load() || time.Now().After(deadline)
	})
	if err != nil {
		return err
	}
	if left := w.startedTasks(stoppingAll); len(left) > 0 {
		a.cfg.Logger.Warn("the machine shuts down; stopping the tasks that the managers have not moved", "tasks", left)
	}
	for _, stage := range []shutdownStage{stoppingReplicas, stoppingAll} {
		if err := a.shutDownUntil(ctx, stage, func() bool { return len(w.startedTasks(stage)) == 0 }); err != nil {
			return err
		}
	}
	return nil
}

// shutDownUntil begins a stage, and waits for its end. It waits at least once, which gives the last statuses the
// time to reach the managers.
func (a *Agent) shutDownUntil(ctx context.Context, stage shutdownStage, ended func() bool) error {
	a.worker.updateAll(func() { a.worker.shutdown = max(a.worker.shutdown, stage) })
	a.redescribe.Notify()
	for backoff.Sleep(ctx, shutdownInterval) == nil {
		if ended() {
			return nil
		}
		if err := a.pingEngine(ctx); err != nil {
			return fmt.Errorf("cannot stop the tasks without the engine: %w", err)
		}
	}
	return ctx.Err()
}

// startedTasks returns the names of the tasks that may be running, and that a stage stops.
func (w *worker) startedTasks(stage shutdownStage) (names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.tasks {
		if c.mayRun() && stage.stops(c.task) {
			names = append(names, swarmv1.TaskName(c.task))
		}
	}
	return names
}

func (c *taskState) mayRun() bool {
	return c.status.GetState() == swarmv1.TaskState_STARTING || c.status.GetState() == swarmv1.TaskState_RUNNING
}

// withShutdown returns the node's description with the stage of the shutdown, if there is one.
func (w *worker) withShutdown(d *swarmv1.NodeDescription) *swarmv1.NodeDescription {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.shutdown == noShutdown || d.GetEngine() == nil {
		return d
	}
	stage := extension.ShutdownStopping
	if w.shutdown == awaitingManagers {
		stage = extension.ShutdownMoving
	}
	d = swarmv1.Shallow(d)
	d.Engine = swarmv1.Shallow(d.GetEngine())
	d.Engine.Plugins = append(slices.Clip(d.GetEngine().GetPlugins()), stage.Plugin())
	return d
}
