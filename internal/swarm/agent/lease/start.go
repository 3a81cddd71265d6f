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
	if err := start(); err != nil {
		return err
	}
	if c := k.fenceNewTask(t.GetId()); c != nil {
		return c.await(ctx)
	}
	return nil
}

// fenceNewTask begins to set the fence of a task that has just started. It returns nil if the task needs none.
func (k *Keeper) fenceNewTask(taskID string) *change {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.isFree(taskID) {
		return nil
	}
	return k.fences.set(taskID, k.leasedTasks()[taskID])
}

// awaitPermission blocks until a task has a lease, or is known to need none.
func (k *Keeper) awaitPermission(ctx context.Context, taskID string) error {
	for attempt := 0; !k.isFree(taskID) && !k.hasLease(taskID); attempt++ {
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

func (k *Keeper) hasLease(taskID string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return time.Now().Before(k.leasedTasks()[taskID].until)
}
