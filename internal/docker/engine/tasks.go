package engine

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/taskfilter"
	"github.com/skep/skep/internal/lib/coalesce"
)

// In a swarm, the inventory lacks the containers of tasks: they are many, and change all the time. Requests that need
// them ask the engine.

// ListTimeout is how long an engine may take to list its tasks.
const ListTimeout = 5 * time.Second

var errLate = errors.New("the engine has not listed its containers in time")

// tasks is the little that an Engine keeps about tasks.
type tasks struct {
	lists coalesce.Group[[]*Container]
	// late is set from a list that has timed out until the engine has answered one in the background.
	late atomic.Bool

	mu     sync.Mutex
	paused map[string]bool // by container ID; guarded by mu
}

// TaskQuery selects containers of tasks. Without All, it selects only those that run.
type TaskQuery struct {
	All     bool
	Filters apifilter.Args
}

// ListTasks asks the engine for the containers with the labels of tasks. The result is never older than the call, has
// only what a list shows, and must not be modified. ListTasks fails at once while the engine is not [Engine.Prompt].
func (e *Engine) ListTasks(ctx context.Context, q TaskQuery) ([]*Container, error) {
	if !e.Prompt() {
		return nil, errLate
	}
	query := url.Values{"filters": {q.Filters.With("label", taskfilter.Label).String()}}
	if q.All {
		query.Set("all", "1")
	}
	ctx, cancel := context.WithTimeoutCause(ctx, ListTimeout, errLate)
	defer cancel()
	found, err := e.tasks.lists.Do(ctx, query.Encode(), func(ctx context.Context) ([]*Container, error) {
		var body []byte
		if err := e.get(ctx, "/containers/json", query, &body); err != nil {
			return nil, e.probeOnError(err)
		}
		return e.DecodeContainers(body)
	})
	if err != nil && errors.Is(context.Cause(ctx), errLate) {
		e.tasks.late.Store(true)
		e.dirty.mark(func(d *dirtySet) { d.allContainers = true })
	}
	return found, err
}

// Prompt reports whether the engine answers, and has not let its last list of tasks time out.
func (e *Engine) Prompt() bool { return e.Answers() && !e.tasks.late.Load() }

// DecodeContainers decodes a list of containers. They keep the text of their status, so they are soon outdated.
func (e *Engine) DecodeContainers(list json.RawMessage) ([]*Container, error) {
	entries, err := e.readList(list)
	if err != nil {
		return nil, err
	}
	all := make([]*Container, len(entries))
	for i, entry := range entries {
		if all[i], err = newContainer(entry, nil); err != nil {
			return nil, err
		}
		all[i].Status = entry.Status
	}
	return all, nil
}

// inventoryHeader returns the header of requests for the inventory.
func (e *Engine) inventoryHeader() http.Header {
	if e.cfg.Listeners == nil {
		return nil
	}
	return http.Header{taskfilter.Header: {"1"}}
}

// leavesOut reports whether a container is not for the inventory.
func (e *Engine) leavesOut(c *listedContainer) bool {
	return e.cfg.Listeners != nil && taskfilter.IsTask(c.Labels, c.Names...)
}

// PausedTasks returns the IDs of the tasks' containers that users have paused. They may have ended since.
func (e *Engine) PausedTasks() []string {
	e.tasks.mu.Lock()
	defer e.tasks.mu.Unlock()
	return slices.Collect(maps.Keys(e.tasks.paused))
}

// recordPauses records which tasks are paused in a list of all containers.
func (e *Engine) recordPauses(list []*listedContainer) {
	e.tasks.mu.Lock()
	defer e.tasks.mu.Unlock()
	clear(e.tasks.paused)
	for _, c := range list {
		if c.State == "paused" && e.leavesOut(c) {
			e.tasks.paused[c.ID] = true
		}
	}
}

// recordPause records the event of a task, if it begins or ends a pause.
func (e *Engine) recordPause(ev *Event) {
	e.tasks.mu.Lock()
	defer e.tasks.mu.Unlock()
	switch ev.Action {
	case "pause":
		e.tasks.paused[ev.Actor.ID] = true
	case "unpause":
		delete(e.tasks.paused, ev.Actor.ID)
	}
}
