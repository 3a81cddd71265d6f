package agent

import (
	"context"
	"errors"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
)

// decide calls do, and reconciles the task again later if that has panicked. w.mu must be held.
func (w *worker) decide(c *taskState, do func(*taskState)) {
	work := panics.Work{Name: "choose the step of a task", Object: serviceOf(c.task)}
	err := panics.Try(w.ctx, work, func(context.Context) error {
		do(c)
		return nil
	})
	failure, hasPanicked := errors.AsType[*panics.Failure](err)
	if !hasPanicked || c.awaitsRetry || w.ctx.Err() != nil {
		return
	}
	c.awaitsRetry = true
	w.runningSteps.Go(func() {
		_ = backoff.Sleep(w.ctx, time.Until(failure.RetryAt)) // reconcile checks the context
		w.mu.Lock()
		defer w.mu.Unlock()
		c.awaitsRetry = false
		w.reconcile(c)
	})
}

// goFor runs work on a task in a goroutine, and repeats it after a panic.
func (w *worker) goFor(ctx context.Context, t *swarmv1.Task, do func(context.Context)) {
	w.runningSteps.Go(func() { panics.LoopFor(ctx, runTask, serviceOf(t), do) })
}

// runTask names the steps of a task in the report of a panic.
const runTask = "run a task"

func serviceOf(t *swarmv1.Task) string { return t.GetServiceAnnotations().GetName() }
