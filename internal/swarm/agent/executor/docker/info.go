package docker

import (
	"context"
	"sync/atomic"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"
)

// engineRun holds what stays the same while one stream of events is open, and so the engine has not restarted.
type engineRun struct {
	info atomic.Pointer[system.Info] // nil until it is needed

	probing   chan struct{}        // a semaphore that guards logConfig
	logConfig *container.LogConfig // the engine's default; nil until it is needed
}

func newEngineRun() *engineRun { return &engineRun{probing: make(chan struct{}, 1)} }

// settings returns the engine's answer to docker info, for the fields that only a restart changes. That request
// is expensive: the engine runs several programs for it.
func (e *Executor) settings(ctx context.Context) (*system.Info, error) {
	run := e.engineRun.Load()
	if run != nil && run.info.Load() != nil {
		return run.info.Load(), nil
	}
	answer, err := e.engine.api().Info(ctx, client.InfoOptions{})
	if err != nil {
		return nil, engineError(ctx, err)
	}
	if run != nil {
		run.info.Store(&answer.Info)
	}
	return &answer.Info, nil
}
