package state

import (
	"context"
	"log/slog"

	"github.com/skep/skep/internal/docker/engine"
)

// observer implements engine.Observer for a Cluster.
type observer Cluster

var _ engine.Observer = (*observer)(nil)

func (o *observer) EngineState(e *engine.Engine, from, to engine.State, err error) {
	c := (*Cluster)(o)
	level := slog.LevelInfo
	if to == engine.Unhealthy || err != nil {
		level = slog.LevelWarn
	}
	c.Config.Logger.Log(context.Background(), level, "engine state", "engine", e.Name(), "addr", e.Address().String(),
		"from", from.String(), "to", to.String(), "err", err)
	c.Config.Observer.EngineState(e, from, to)
	c.Config.OnChange(e)
	if to == engine.Pending || to == engine.Disconnected {
		c.releaseID(e)
	}
	c.mu.RLock()
	if m := c.members[e.Address().String()]; m != nil && m.Engine == e {
		c.roster.mark(m)
	}
	c.mu.RUnlock()
	c.changes.Add(1)
}

// releaseID frees an engine's ID and makes pending engines, which may be waiting for it,
// retry at once.
func (c *Cluster) releaseID(e *engine.Engine) {
	c.mu.Lock()
	var waiting []*Member
	c.revokeAdmission(e)
	for _, m := range c.members {
		if m.State() == engine.Pending && m.Engine != e {
			waiting = append(waiting, m)
		}
	}
	c.mu.Unlock()
	for _, m := range waiting {
		m.RetryNow()
	}
}

func (o *observer) EngineContainers(e *engine.Engine, put, gone []*engine.Container) {
	c := (*Cluster)(o)
	c.Config.Observer.EngineContainers(e, put, gone)
	c.Config.OnChange(e)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropContainers(e, gone)
	m := c.members[e.Address().String()]
	if m == nil || m.Engine != e {
		return
	}
	m.shown = shownOf(e)
	for _, ec := range put {
		c.addToIndex(e, ec)
	}
	m.view.containersChanged(put, gone)
	c.roster.mark(m)
}

// dropContainers removes containers of an engine from the index; c.mu must be held.
func (c *Cluster) dropContainers(e *engine.Engine, gone []*engine.Container) {
	for _, ec := range gone {
		c.index.remove(&Container{Container: ec, target: e.Address().Target})
	}
}

func (o *observer) EngineObjects(e *engine.Engine) {
	c := (*Cluster)(o)
	c.Config.OnChange(e)
	c.mu.Lock()
	m := c.members[e.Address().String()]
	if m == nil || m.Engine != e {
		c.mu.Unlock()
		return
	}
	m.view.objectsChanged()
	c.roster.mark(m)
	c.changes.Add(1)
	shown := shownOf(e)
	changed := m.shown != shown // also when the name is first known, before the engine is healthy
	if changed {
		m.shown = shown
		for _, ec := range e.Containers() {
			c.addToIndex(e, ec)
		}
	}
	c.mu.Unlock()
	if changed {
		c.reorder()
	}
}

func (o *observer) EngineEvent(e *engine.Engine, ev engine.Event) {
	c := (*Cluster)(o)
	if ev.Type == "volume" && ev.Action == "mount" {
		c.recordMount(e, ev)
	}
	c.Config.Observer.EngineEvent(e, ev)
}
