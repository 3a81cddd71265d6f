package docker

import (
	"context"
	"sync"

	"github.com/moby/moby/api/types/container"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// snapshots passes the state of a container from one step of its task to the next, which would else inspect it
// again: from Prepare to Start, and from Status to Wait. A snapshot is valid until the task has an event. The
// zero value is empty.
type snapshots struct {
	mu     sync.Mutex // guards byTask
	byTask map[string]snapshot
}

type snapshot struct {
	container *container.InspectResponse // read-only
	changed   <-chan struct{}            // has a value if there was an event since before the inspection
	unwatch   func()
}

// get returns the valid snapshot of a task's container, or nil.
func (s *snapshots) get(taskID string) *container.InspectResponse {
	s.mu.Lock()
	defer s.mu.Unlock()
	if found := s.byTask[taskID]; len(found.changed) == 0 {
		return found.container
	}
	return nil
}

func (s *snapshots) put(taskID string, next snapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.byTask[taskID]; ok {
		old.unwatch()
	}
	if s.byTask == nil {
		s.byTask = map[string]snapshot{}
	}
	s.byTask[taskID] = next
}

// drop must be called before the executor changes a task's container, because events arrive late.
func (s *snapshots) drop(taskID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.byTask[taskID]; ok {
		old.unwatch()
		delete(s.byTask, taskID)
	}
}

// findAndKeep is like find, but uses the task's snapshot, or makes one unless the container has ended.
func (e *Executor) findAndKeep(ctx context.Context, t *swarmv1.Task) (*container.InspectResponse, error) {
	if c := e.snapshots.get(t.GetId()); c != nil {
		return c, nil
	}
	changed, unwatch := e.watch.on(t.GetId())
	c, err := e.find(ctx, t)
	if c != nil && (c.State.Running || c.State.Status == container.StateCreated) {
		e.snapshots.put(t.GetId(), snapshot{c, changed, unwatch})
	} else {
		unwatch()
	}
	return c, err
}

// findAndDrop is like find, but uses up the task's snapshot.
func (e *Executor) findAndDrop(ctx context.Context, t *swarmv1.Task) (*container.InspectResponse, error) {
	c := e.snapshots.get(t.GetId())
	e.snapshots.drop(t.GetId())
	if c != nil {
		return c, nil
	}
	return e.find(ctx, t)
}
