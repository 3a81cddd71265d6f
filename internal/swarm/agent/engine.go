package agent

import (
	"context"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
)

const (
	// engineTimeout is how long the engine may be silent before the node's tasks are to start
	// elsewhere. A restart or an upgrade of the engine takes less on most machines, and with
	// live-restore its containers run on meanwhile, so they must not be replaced.
	engineTimeout = 30 * time.Second
	// The engine is pinged every pingInterval during sessions, and every returnInterval while the node
	// is down.
	pingInterval   = 5 * time.Second
	returnInterval = time.Second
)

// maintainSessionWhileEngineResponds is like maintainSession, but has no session while the engine is
// down. The managers then miss the node's heartbeats, mark it as down and replace its tasks: the
// protocol has no other way to report a failed engine.
func (a *Agent) maintainSessionWhileEngineResponds(ctx context.Context) error {
	for {
		sessionCtx, cancel := context.WithCancel(ctx)
		var watch sync.WaitGroup
		watch.Go(func() {
			defer cancel()
			panics.Loop(sessionCtx, "ping the engine", a.awaitEngineFailure)
		})
		watch.Go(func() {
			defer cancel()
			a.awaitHalt(sessionCtx)
		})
		err := panics.Retry(sessionCtx, panics.Work{Name: "keep the session"}, a.maintainSession)
		cancel()
		watch.Wait()
		if err != nil && !panics.Is(err) || ctx.Err() != nil {
			return err
		}
		a.cfg.Logger.Warn("the engine does not respond; no session with the managers until it does, so that they start this node's tasks elsewhere")
		for a.pingEngine(ctx) != nil {
			if backoff.Sleep(ctx, returnInterval) != nil {
				return nil
			}
		}
		select {
		case <-a.cfg.Halted: // from before the engine's return
		default:
		}
		a.cfg.Logger.Info("the engine responds again; starting a session with the managers")
	}
}

// awaitEngineFailure blocks until the engine has not responded for engineTimeout and the node's tasks
// could run elsewhere, or until ctx is canceled.
func (a *Agent) awaitEngineFailure(ctx context.Context) {
	var failing time.Time // when the first ping without a response was sent; zero after a response
	for backoff.Sleep(ctx, pingInterval) == nil {
		sent := time.Now()
		if a.pingEngine(ctx) == nil {
			failing = time.Time{}
			continue
		}
		if failing.IsZero() {
			failing = sent
		}
		if time.Since(failing) >= engineTimeout && a.isReplaceable() {
			return
		}
	}
}

// awaitHalt blocks until the node has halted and its tasks could run elsewhere, or until ctx is canceled.
func (a *Agent) awaitHalt(ctx context.Context) {
	for {
		select {
		case <-a.cfg.Halted:
			if a.isReplaceable() {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

func (a *Agent) isReplaceable() bool { return a.cfg.Replaceable == nil || a.cfg.Replaceable() }

func (a *Agent) pingEngine(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	return a.cfg.Executor.Ping(ctx)
}
