package lease

import (
	"context"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// Start calls start once a task may use its data on this node, and then sets the task's fence if it needs one. The task
// must get no clients before Start has returned, and must be stopped after an error.
func (k *Keeper) Start(ctx context.Context, t *swarmv1.Task, start func() error) error {
	if !localvolume.MayHaveMounts(t) {
		return start()
	}
	if err := k.awaitPermission(ctx, t.GetId()); err != nil {
		return err
	}
	if err := start(); err != nil || k.isIdle.Load() {
		return err
	}
	if err := k.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.turn.Release(1)
	if k.isFree(t.GetId()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	return k.cfg.Fences.Fence(ctx, t.GetId(), k.taskEnds()[t.GetId()])
}

// awaitPermission blocks until a task has a lease, or is known to need none.
func (k *Keeper) awaitPermission(ctx context.Context, taskID string) error {
	for attempt := 0; !k.isFree(taskID) && !k.hasLease(ctx, taskID); attempt++ {
		if attempt > 0 {
			executor.ReportWait(ctx, extension.VolumeBusyMessage("the managers confirm that this node may serve its data"))
			if err := backoff.Sleep(ctx, retryInterval); err != nil {
				return err
			}
		}
		_ = k.Read(ctx) // only its effect matters
	}
	return nil
}

func (k *Keeper) isFree(taskID string) bool {
	return k.isIdle.Load() || slices.Contains(k.answer.Load().GetFreeTaskIds(), taskID)
}

func (k *Keeper) hasLease(ctx context.Context, taskID string) bool {
	if k.turn.Acquire(ctx, 1) != nil {
		return false
	}
	defer k.turn.Release(1)
	return time.Now().Before(k.taskEnds()[taskID])
}
