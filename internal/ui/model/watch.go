package model

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"

	"github.com/skep/skep/internal/skepclient"
)

// readWatch applies the lines of a stream until it ends.
func (s *session) readWatch(lines *skepclient.Lines[skepclient.WatchLine]) error {
	listed := map[string]bool{} // IDs in the initial snapshot; nil once it is complete
	for {
		l, err := lines.Next()
		if errors.Is(err, io.EOF) {
			return errors.New("the manager has ended the watch of its swarm")
		} else if err != nil {
			return fmt.Errorf("watch the swarm: %w", err)
		}
		if l.Complete && listed != nil {
			s.update(func(c *cluster) { c.removeUnlisted(listed) })
			s.markLoaded()
			listed = nil
			continue
		}
		s.update(func(c *cluster) {
			if id := c.apply(&l); listed != nil {
				listed[id] = true
			}
		})
	}
}

// apply applies a line of the stream, and returns the object's ID.
func (c *cluster) apply(l *skepclient.WatchLine) (id string) {
	switch {
	case l.Node != nil:
		c.setNode(l.Node.ID, convertNode(l.Node))
		return l.Node.ID
	case l.Service != nil:
		c.setService(l.Service.ID, l.Service)
		return l.Service.ID
	case l.Task != nil:
		c.setTask(newTaskState(l.Task))
		return l.Task.ID
	case l.Network != nil:
		c.setNetworkNames(map[string]string{l.Network.ID: l.Network.Name})
		return l.Network.ID
	case l.Secret != nil:
		c.secrets[l.Secret.ID] = convertSecret(l.Secret)
		return l.Secret.ID
	case l.Config != nil:
		c.configs[l.Config.ID] = convertConfig(l.Config)
		return l.Config.ID
	case l.Stale != nil && *l.Stale:
		c.problem = "no leader of the swarm answers, so nothing can be changed: a majority of its managers must run"
	case l.Stale != nil:
		c.problem = ""
	case l.Removed != nil:
		c.remove(l.Removed.Type, l.Removed.ID)
		return l.Removed.ID
	}
	return "" // also for an unknown type of line, from a newer manager
}

func (c *cluster) remove(kind, id string) {
	switch kind {
	case nodeKind:
		c.setNode(id, nil)
	case serviceKind:
		c.setService(id, nil)
	case taskKind:
		c.removeTask(id)
	case secretKind:
		delete(c.secrets, id)
	case configKind:
		delete(c.configs, id)
	}
}

// removeUnlisted removes the swarm's objects with IDs that are not in listed.
func (c *cluster) removeUnlisted(listed map[string]bool) {
	for kind, ids := range map[string]iter.Seq[string]{
		nodeKind: maps.Keys(c.nodes), serviceKind: maps.Keys(c.services), taskKind: maps.Keys(c.tasks),
		secretKind: maps.Keys(c.secrets), configKind: maps.Keys(c.configs),
	} {
		for id := range ids {
			if !listed[id] {
				c.remove(kind, id)
			}
		}
	}
}
