package lease

import (
	"context"
	"slices"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
)

// pingTimeout is how long an engine may take to answer while a task under a lease must be started.
const pingTimeout = 5 * time.Second

// Engine is the container engine of this node. Only Ping and IsStuck ask it: the other methods work while it is away.
type Engine interface {
	Ping(ctx context.Context) error
	// IsStuck reports whether the engine says nothing about the container of a task until ctx ends.
	IsStuck(ctx context.Context, taskID string) bool
	// HasDied reports whether the container of a task has run, and has ended although it is not meant to, as that of a job is.
	HasDied(taskID string) bool
	// IsPending reports whether a task is known to have had no running container so far.
	IsPending(taskID string) bool
	// RunsTasks reports whether the container of any task is known to run.
	RunsTasks() bool
}

// Stalled returns the IDs of the leases under which this node cannot serve: a task must be started, and the engine is away, or
// is stuck on the task's former container. The leader revokes them until the engine answers.
func (k *Keeper) Stalled() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.stalled
}

// Halted returns a channel that receives a value once in a while if this node has a stalled lease, no engine and no running task.
// It is then as good as dead, and should count as down.
func (k *Keeper) Halted() <-chan struct{} { return k.halted }

// watchEngine keeps the stalled leases current until ctx is done.
func (k *Keeper) watchEngine(ctx context.Context) {
	for pause := retryInterval; backoff.Sleep(ctx, pause) == nil; {
		stalled, isEngineAway := k.findStalled(ctx)
		if ctx.Err() != nil {
			return
		}
		if k.setStalled(stalled) && k.cfg.DescriptionChanged != nil {
			k.cfg.DescriptionChanged()
		}
		if isEngineAway && !k.cfg.Engine.RunsTasks() {
			k.halted.Notify()
		}
		pause = retryInterval
		if len(k.answer.Load().GetHeld()) == 0 {
			pause = maxRenewInterval
		}
	}
}

// findStalled asks the engine only if some lease needs it.
func (k *Keeper) findStalled(ctx context.Context) (stalled []string, isEngineAway bool) {
	waiting := slices.DeleteFunc(slices.Clone(k.answer.Load().GetHeld()), func(l *skepv1.Lease) bool {
		return !k.needsEngine(l.GetTaskIds())
	})
	if len(waiting) == 0 {
		return nil, false
	}
	isEngineAway = k.ping(ctx) != nil
	isStalled := make([]bool, len(waiting))
	var asking panics.WaitGroup
	for i, l := range waiting {
		asking.Go(func() { isStalled[i] = isEngineAway || k.hasStuckTask(ctx, l) })
	}
	asking.Wait()
	for i, l := range waiting {
		if isStalled[i] {
			stalled = append(stalled, l.GetId())
		}
	}
	return stalled, isEngineAway
}

func (k *Keeper) ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	return k.cfg.Engine.Ping(ctx)
}

// hasStuckTask reports whether the engine is stuck on a task that has died. Its successor waits until the engine confirms that end.
func (k *Keeper) hasStuckTask(ctx context.Context, l *skepv1.Lease) bool {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	return slices.ContainsFunc(l.GetTaskIds(), func(id string) bool {
		return k.cfg.Engine.HasDied(id) && k.cfg.Engine.IsStuck(ctx, id)
	})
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

// letsLeasesExpire reports whether this node holds leases, can serve under none, and has lately renewed one. Each question counts as
// a renewal of them all, so it then asks none. Afterwards, the answer shows whether a standby has taken over.
func (k *Keeper) letsLeasesExpire() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	isRecent := false
	for _, l := range k.answer.Load().GetHeld() {
		if !slices.Contains(k.stalled, l.GetId()) {
			return false
		}
		isRecent = isRecent || time.Since(k.ends[l.GetId()]) < lengthOf(l)
	}
	return isRecent
}
