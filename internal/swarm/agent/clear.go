package agent

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/skep/skep/internal/swarm/agent/executor"
)

// clearGrace is the grace period of tasks when their node leaves the swarm. It limits the grace
// periods of their services.
const clearGrace = 20 * time.Second

// Clear stops and removes all tasks of a node that has left its swarm. dir is the directory of
// the node's agent, which must not be running.
func Clear(ctx context.Context, exec executor.Executor, dir string, log *slog.Logger) error {
	s, err := openTaskDB(dir, log)
	if err != nil {
		return err
	}
	defer s.close()
	// Tasks that are not in the database are removed without a grace period.
	stopping, cancel := context.WithTimeout(ctx, clearGrace)
	defer cancel()
	var stops sync.WaitGroup
	for _, t := range s.tasks {
		stops.Go(func() { _ = retry(stopping, isPermanent, func() error { return exec.Stop(stopping, t) }) })
	}
	stops.Wait()
	if s.node != nil { // a new executor does not know yet which node's containers to remove
		if err := retry(ctx, isPermanent, func() error { return exec.Configure(ctx, s.node) }); err != nil {
			return err
		}
	}
	return retry(ctx, isPermanent, func() error { return exec.Clean(ctx, nil) })
}
