package state

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
)

const (
	// catchUpTimeout is how long a request waits for containers that events have announced.
	catchUpTimeout = 2 * time.Second
	// maxCatchUp is the most engines that one request waits for.
	maxCatchUp = 64
)

// CatchUp reads the containers that events have announced, so that a list is not older than the events. If more
// than maxCatchUp engines have some, it leaves them to the background.
func (c *Cluster) CatchUp(ctx context.Context) { c.catchUp(ctx, c.behind()) }

// CatchUpOn is like CatchUp, before ref is looked up. It does nothing if that would find a container, unless ref
// names a task: the slot may have a newer one. For IDs and tasks, it also works if many engines are behind.
func (c *Cluster) CatchUpOn(ctx context.Context, ref string) {
	tasks := c.tasksNamed(ref)
	if _, err := c.Container(ref); err == nil && len(tasks) == 0 {
		return
	}
	behind := c.behind()
	announces := func(e *engine.Engine) bool { return IsFullID(ref) && slices.Contains(e.Announced(), ref) }
	if i := slices.IndexFunc(behind, announces); i >= 0 {
		// Wait longer: an engine answers no inspect while it starts the container. A worker cannot guess the full
		// IDs of other nodes, so it can delay only lookups of its own containers.
		_ = behind[i].RefreshContainer(ctx, ref) // its calls have a time limit
		return
	}
	if len(tasks) > 0 || len(behind) > maxCatchUp {
		behind = slices.DeleteFunc(behind, func(e *engine.Engine) bool {
			hasTask := slices.ContainsFunc(tasks, func(t Task) bool { return t.NodeID == NodeInfoOf(e).ID })
			hasID := slices.ContainsFunc(e.Announced(), func(id string) bool { return strings.HasPrefix(id, ref) })
			return !hasTask && !hasID
		})
	}
	c.catchUp(ctx, behind)
}

// behind returns the engines that answer, and have announced containers.
func (c *Cluster) behind() (engines []*engine.Engine) {
	for _, e := range c.Engines() {
		if len(e.Announced()) > 0 && e.Answers() {
			engines = append(engines, e)
		}
	}
	return engines
}

func (c *Cluster) catchUp(ctx context.Context, engines []*engine.Engine) {
	if len(engines) > maxCatchUp {
		return
	}
	// After an error, the request gets the last known state, and the engine's refresher tries again.
	fanout.Ask(ctx, engines, catchUpTimeout, func(ctx context.Context, e *engine.Engine) (struct{}, error) {
		return struct{}{}, e.ReadAnnounced(ctx)
	})
}

// ConfirmSwarm returns an error unless the state of the swarm, if there is one, is current. A deletion calls it first.
func (c *Cluster) ConfirmSwarm(ctx context.Context) error {
	if !c.InSwarm() {
		return nil
	}
	return c.Config.Swarm.CatchUp(ctx)
}

// ConfirmUse reads the inventories of engines again before a deletion, and returns the engines that gave no answer.
// Their containers may use any of their volumes and images. Without a swarm, no task can appear on an engine that is
// known to be down, so its last inventory counts.
func (c *Cluster) ConfirmUse(ctx context.Context, engines []*engine.Engine) (silent []*engine.Engine) {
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
	return silent
}
