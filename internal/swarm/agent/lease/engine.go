package lease

import (
	"context"
	"slices"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// pingTimeout is how long an engine may take to answer while a task under a lease must be started.
const pingTimeout = 5 * time.Second

// Engine is the container engine of this node. Only Ping asks it: the other methods work while it is away.
type Engine interface {
	Ping(ctx context.Context) error
	// HasDied reports whether the container of a task has run, and has ended although it is not meant to, as that of a job is.
	HasDied(taskID string) bool
	// IsPending reports whether a task is known to have had no running container so far.
	IsPending(taskID string) bool
	// RunsTasks reports whether the container of any task is known to run.
	RunsTasks() bool
}

// Stalled returns the IDs of the leases under which this node cannot serve: a task must be started, and the engine is not
// there. The leader revokes them until the engine is back.
func (k *Keeper) Stalled() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.stalled
}

// Halted returns a channel that receives a value once in a while if this node has a stalled lease, and runs no task at all. It is
// then as good as dead, and should count as down.
func (k *Keeper) Halted() <-chan struct{} { return k.halted }

// watchEngine keeps the stalled leases current until ctx is done.
func (k *Keeper) watchEngine(ctx context.Context) {
	for pause := retryInterval; backoff.Sleep(ctx, pause) == nil; {
		stalled := k.findStalled(ctx)
		if ctx.Err() != nil {
			return
		}
		if k.setStalled(stalled) && k.cfg.DescriptionChanged != nil {
			k.cfg.DescriptionChanged()
		}
		if len(stalled) > 0 && !k.cfg.Engine.RunsTasks() {
			k.halted.Notify()
		}
		pause = retryInterval
		if len(k.answer.Load().GetHeld()) == 0 {
			pause = maxRenewInterval
		}
	}
}

func (k *Keeper) findStalled(ctx context.Context) (stalled []string) {
	for _, l := range k.answer.Load().GetHeld() {
		if k.needsEngine(l.GetTaskIds()) {
			stalled = append(stalled, l.GetId())
		}
	}
	if len(stalled) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	if k.cfg.Engine.Ping(ctx) == nil {
		return nil
	}
	return stalled
}

// needsEngine reports whether the tasks of a lease serve again only after a start: one has died, or none has started.
func (k *Keeper) needsEngine(taskIDs []string) bool {
	mayRun := func(id string) bool { return !k.cfg.Engine.IsPending(id) }
	isNoneStarted := len(taskIDs) > 0 && !slices.ContainsFunc(taskIDs, mayRun)
	return isNoneStarted || slices.ContainsFunc(taskIDs, k.cfg.Engine.HasDied)
}

func (k *Keeper) setStalled(stalled []string) (hasChanged bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	hasChanged = !slices.Equal(stalled, k.stalled)
	k.stalled = stalled
	return hasChanged
}

// isAllStalled reports whether this node holds leases, and can serve under none. Each question counts as a renewal of them all, so
// it then asks none.
func (k *Keeper) isAllStalled() bool {
	held := k.answer.Load().GetHeld()
	stalled := k.Stalled()
	for _, l := range held {
		if !slices.Contains(stalled, l.GetId()) {
			return false
		}
	}
	return len(held) > 0
}
