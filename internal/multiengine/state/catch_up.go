package state

import (
	"context"
	"slices"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
)

// catchUpTimeout is how long a request waits for containers that events have announced.
const catchUpTimeout = 2 * time.Second

// CatchUp reads the containers that events have announced, so that the inventories are not older than the events.
func (c *Cluster) CatchUp(ctx context.Context) {
	// After an error, the request gets the last known state, and the engine's refresher tries again.
	fanout.Ask(ctx, c.behind(), catchUpTimeout, func(ctx context.Context, e *engine.Engine) (struct{}, error) {
		return struct{}{}, e.ReadAnnounced(ctx)
	})
}

// catchUpOn is like CatchUp, before ref is looked up.
func (c *Cluster) catchUpOn(ctx context.Context, ref string) {
	for _, e := range c.behind() {
		if IsFullID(ref) && slices.Contains(e.Announced(), ref) {
			// Wait longer: an engine answers no inspect while it starts the container. A worker cannot guess the full
			// IDs of other nodes, so it can delay only lookups of its own containers.
			_ = e.RefreshContainer(ctx, ref) // its calls have a time limit
			return
		}
	}
	c.CatchUp(ctx)
}

// behind returns the engines that answer, and have announced containers.
func (c *Cluster) behind() (engines []*engine.Engine) {
	for _, e := range c.Engines() {
		if len(e.Announced()) > 0 && e.Prompt() {
			engines = append(engines, e)
		}
	}
	return engines
}

// ConfirmSwarm returns an error unless the state of the swarm, if there is one, is current. A deletion calls it first.
func (c *Cluster) ConfirmSwarm(ctx context.Context) error {
	if !c.InSwarm() {
		return nil
	}
	return c.Config.Swarm.CatchUp(ctx)
}

// ConfirmUse reads the inventories of engines again before a deletion. It returns their containers with those of
// tasks, and the engines that gave no answer. The containers of these may use any of their volumes and images. Without
// a swarm, no task can appear on an engine that is known to be down, so its last inventory counts.
func (c *Cluster) ConfirmUse(
	ctx context.Context, engines []*engine.Engine,
) (all []*Container, silent []*engine.Engine) {
	confirm := func(ctx context.Context, e *engine.Engine) (bool, error) {
		if !e.Answers() {
			return !c.InSwarm() && e.State() != engine.Pending, nil
		}
		return e.RefreshAll(ctx) == nil, nil
	}
	for _, confirmed := range fanout.Ask(ctx, engines, fanout.AnswerTimeout, confirm) {
		if !confirmed.Value {
			silent = append(silent, confirmed.From)
		}
	}
	tasks, unlisted := c.AskTasks(ctx, engines, engine.TaskQuery{All: true})
	unlisted = slices.DeleteFunc(unlisted, func(e *engine.Engine) bool { return slices.Contains(silent, e) })
	return append(tasks, c.inventoryOf(engines)...), append(silent, unlisted...)
}
