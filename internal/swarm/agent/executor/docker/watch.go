package docker

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/faultlog"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/agent/executor/docker/containerspec"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

const (
	// The delay before the event stream is opened again.
	firstPause, maxPause = 50 * time.Millisecond, time.Second
	// overlap is how far back a new event stream starts, to include events from while it was
	// being opened. Duplicate events are harmless.
	overlap = 10 * time.Second
	// checkInterval is the interval at which all containers are checked: a busy engine drops
	// events without notice.
	checkInterval = time.Minute
)

// watch wakes goroutines that wait for a task, so that they check its container. It does not say
// what has happened: the event stream may have gaps, but the container's state is always
// complete.
type watch struct {
	mu      sync.Mutex // guards waiting
	waiting map[string]map[wake.Signal]struct{}
}

// on returns a channel that receives a value when something has happened to a task. With a container's ID
// instead of a task's, it tells of renames. The returned function ends this.
func (w *watch) on(taskID string) (<-chan struct{}, func()) {
	signal := wake.New()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting == nil {
		w.waiting = map[string]map[wake.Signal]struct{}{}
	}
	if w.waiting[taskID] == nil {
		w.waiting[taskID] = map[wake.Signal]struct{}{}
	}
	w.waiting[taskID][signal] = struct{}{}
	return signal, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if delete(w.waiting[taskID], signal); len(w.waiting[taskID]) == 0 {
			delete(w.waiting, taskID)
		}
	}
}

func (w *watch) notify(taskID string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wake(taskID)
}

// notifyAll wakes the goroutines that wait for any task except those in but.
func (w *watch) notifyAll(but map[string]bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for taskID := range w.waiting {
		if !but[taskID] {
			w.wake(taskID)
		}
	}
}

func (w *watch) wake(taskID string) {
	for signal := range w.waiting[taskID] {
		signal.Notify()
	}
}

// watchEvents keeps one event stream open for all tasks until ctx is canceled. Whenever it is
// opened, all waiting goroutines check their tasks, because events may have been missed.
func (e *Executor) watchEvents(ctx context.Context) {
	firstAttempt := true
	pause := backoff.Backoff{Min: firstPause, Max: maxPause}
	for {
		opened, err := e.streamEvents(ctx)
		if ctx.Err() != nil {
			return
		}
		if opened || firstAttempt { // log once for each outage
			e.log.Warn("the engine does not respond; retrying. Its containers are not affected", "err", err)
		}
		firstAttempt = false
		if opened {
			pause.Reset()
		}
		if err := e.engine.resetClient(); err != nil {
			e.log.Error("cannot create a client for the engine", "err", err)
		}
		if pause.Wait(ctx) != nil {
			return
		}
	}
}

// streamEvents handles events until the stream ends. It reports whether the stream was opened.
func (e *Executor) streamEvents(ctx context.Context) (opened bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	api := e.engine.api()
	if _, err := api.Ping(ctx, client.PingOptions{NegotiateAPIVersion: true}); err != nil {
		return false, err
	}
	stream := api.Events(ctx, client.EventsListOptions{
		Since: fmt.Sprint(time.Now().Add(-overlap).Unix()),
		Filters: client.Filters{}.Add("type", string(events.ContainerEventType), string(events.NetworkEventType)).
			Add("event", string(events.ActionStart), string(events.ActionDie), string(events.ActionHealthStatus),
				string(events.ActionDestroy), string(events.ActionRename), string(events.ActionOOM),
				// These can also change the address at which published ports reach a container.
				string(events.ActionConnect), string(events.ActionDisconnect)),
	})
	// The client has received the engine's response or an error by now.
	select {
	case err := <-stream.Err:
		return false, err
	default:
	}
	e.engineRun.Store(newEngineRun())
	defer e.engineRun.Store(nil)
	e.watch.notifyAll(nil)
	e.setEngineRoot(ctx)
	if e.recovery != nil {
		e.recovery.engineStarted.Notify()
	}
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	var names map[string]string
	for {
		select {
		case event := <-stream.Messages:
			e.watch.notify(e.taskOf(event))
			switch event.Action {
			case events.ActionRename:
				e.watch.notify(event.Actor.ID)
			case events.ActionStart:
				e.killIfEnded(ctx, event.Actor.ID)
			case events.ActionOOM:
				e.memoryKills.Store(event.Actor.ID, event)
			case events.ActionDie:
				faultlog.Ended(e.log, event.Actor.ID)
			case events.ActionDestroy:
				e.ended.Delete(event.Actor.ID)
				e.memoryKills.Delete(event.Actor.ID)
			}
		case <-ticker.C:
			names = e.checkAll(ctx, names)
		case err := <-stream.Err:
			return true, err
		}
	}
}

// taskOf returns the ID of the task that an event is about, or "".
func (e *Executor) taskOf(event events.Message) string {
	if event.Type != events.NetworkEventType {
		return event.Actor.Attributes[containerspec.LabelTaskID]
	}
	for task, id := range e.containerIDs.Range {
		if id == event.Actor.Attributes["container"] {
			return task.(string)
		}
	}
	return ""
}

// checkAll wakes the goroutines of tasks whose container is not running or has a health status,
// and of containers with new names, as they may have missed an event. It also removes unused networks.
// It returns the names of containers by ID; before is its last result.
func (e *Executor) checkAll(ctx context.Context, before map[string]string) (names map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, checkInterval/4)
	defer cancel()
	running, err := e.engine.api().ContainerList(ctx, client.ContainerListOptions{})
	if err != nil {
		return before // the event stream will end too, or the next check will work
	}
	unchanged := map[string]bool{}
	names = map[string]string{}
	for _, c := range running.Items {
		e.killIfEnded(ctx, c.ID)
		names[c.ID] = strings.Join(c.Names, " ")
		unchanged[c.ID] = names[c.ID] == before[c.ID]
		_, isTask := c.Labels[skeplabel.Task]
		if isTask && hasTaskName(c) && !strings.Contains(c.Status, "healthy)") { // Up 2 minutes (unhealthy)
			unchanged[c.Labels[containerspec.LabelTaskID]] = true
		}
	}
	e.watch.notifyAll(unchanged)
	// A network may be left if its last container ended without an event.
	if err := e.networks.removeUnused(ctx); err != nil {
		e.log.Debug("removing unused networks failed; retrying later", "err", err)
	}
	return names
}
