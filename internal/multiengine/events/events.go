// Package events merges the events of all engines with those of the cluster itself.
package events

import (
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/state"
)

const (
	// subscriberQueueSize is how many events may be queued for a slow subscriber. If the
	// queue is full, the subscription ends with an error.
	subscriberQueueSize = 10000
	// maxOwnEvents is how many of the cluster's own events are kept for requests of past
	// events. Engines keep as many.
	maxOwnEvents = 256
	// maxEngineEvents and engineEventTTL limit the recent engine events that are kept for
	// requests of past events.
	maxEngineEvents = 8192
	engineEventTTL  = 15 * time.Second
	// pastEventsDelay is the age up to which events are taken from the recent ones instead
	// of the engine's history: clocks differ, and an engine that is asked for events up to a
	// time in its future responds only when that time has come.
	pastEventsDelay = 2 * time.Second
	// duplicateWindow is how long after past events were read the same events may arrive
	// again.
	duplicateWindow = 30 * time.Second
)

// sourcedEvent is an event with its engine and the time at which it arrived.
type sourcedEvent struct {
	engine.Event
	from *engine.Engine
	at   time.Time
}

// recentEvent is a sourcedEvent that is kept without its decoded fields, because few are read again.
type recentEvent struct {
	raw      json.RawMessage
	timeNano int64
	from     *engine.Engine
	at       time.Time
}

func (ev sourcedEvent) recent() recentEvent { return recentEvent{ev.Raw, ev.TimeNano, ev.from, ev.at} }

func (r recentEvent) decode() sourcedEvent {
	ev, _ := engine.ParseEvent(r.raw) // cannot fail: it was decoded before
	return sourcedEvent{ev, r.from, r.at}
}

// Broker broadcasts the events of the engines and of the cluster itself to its subscribers.
type Broker struct {
	cluster *state.Cluster

	mu           sync.Mutex
	subscribers  map[*subscriber]struct{} // guarded by mu
	ownEvents    []recentEvent            // the cluster's own; guarded by mu
	engineEvents []recentEvent            // recent ones, the oldest first; guarded by mu
}

// New returns a broker for the events of a cluster.
func New(c *state.Cluster) *Broker {
	return &Broker{cluster: c, subscribers: map[*subscriber]struct{}{}}
}

// EngineState publishes an event if an engine was connected or disconnected.
func (b *Broker) EngineState(e *engine.Engine, from, to engine.State) {
	switch {
	case from == engine.Pending && (to == engine.Healthy || to == engine.Maintenance):
		b.publishEngineState("engine_connect", e)
	case to == engine.Healthy && from == engine.Unhealthy:
		b.publishEngineState("engine_reconnect", e)
	case from == engine.Healthy && (to == engine.Unhealthy || to == engine.Pending || to == engine.Disconnected),
		from == engine.Maintenance && to != engine.Healthy:
		b.publishEngineState("engine_disconnect", e)
	}
}

type subscriber struct {
	// queue is never closed. lagged is closed when the queue was full.
	queue  chan sourcedEvent
	lagged chan struct{}
}

func (b *Broker) subscribe() *subscriber {
	l := &subscriber{queue: make(chan sourcedEvent, subscriberQueueSize), lagged: make(chan struct{})}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.subscribers[l] = struct{}{}
	return l
}

func (b *Broker) unsubscribe(l *subscriber) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.subscribers, l)
}

// EngineEvent publishes an event of an engine.
func (b *Broker) EngineEvent(from *engine.Engine, ev engine.Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	sourced := sourcedEvent{ev, from, now}
	expired := b.countExpired(now)
	clear(b.engineEvents[:expired]) // the array would keep them alive
	b.engineEvents = append(b.engineEvents[expired:], sourced.recent())
	b.publishLocked(sourced)
}

// countExpired returns how many of the oldest engine events must be dropped before one is
// added; b.mu must be held.
func (b *Broker) countExpired(now time.Time) int {
	n := max(0, len(b.engineEvents)+1-maxEngineEvents)
	for n < len(b.engineEvents) && now.Sub(b.engineEvents[n].at) > engineEventTTL {
		n++
	}
	return n
}

func (b *Broker) publishLocked(ev sourcedEvent) {
	for l := range b.subscribers {
		select {
		case l.queue <- ev:
		default:
			delete(b.subscribers, l)
			close(l.lagged)
		}
	}
}

// publishEngineState publishes an event of the cluster itself about an engine.
func (b *Broker) publishEngineState(action string, e *engine.Engine) {
	id := ""
	if identity := e.Identity(); identity != nil {
		id = identity.ID
	}
	b.Publish(action, e, id, map[string]string{})
}

// Publish publishes an event of the cluster itself about the object with this ID on an
// engine.
func (b *Broker) Publish(action string, e *engine.Engine, id string, attributes map[string]string) {
	now := time.Now()
	raw, err := json.Marshal(map[string]any{
		"status": action, "id": id, "from": "swarm",
		"Type": "swarm", "Action": action, "Actor": map[string]any{"ID": id, "Attributes": attributes},
		"scope": "local", "time": now.Unix(), "timeNano": now.UnixNano(),
	})
	rawjson.Must(err)
	ev, err := engine.ParseEvent(raw)
	rawjson.Must(err)
	b.mu.Lock()
	defer b.mu.Unlock()
	sourced := sourcedEvent{ev, e, now}
	if len(b.ownEvents) == maxOwnEvents {
		b.ownEvents = append(b.ownEvents[:0:0], b.ownEvents[1:]...)
	}
	b.ownEvents = append(b.ownEvents, sourced.recent())
	b.publishLocked(sourced)
}

// buffered returns the recent events of the engines and of the cluster itself.
func (b *Broker) buffered() []recentEvent {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Concat(b.engineEvents, b.ownEvents)
}

// Backlog returns the number of listeners and the length of the longest queue.
func (b *Broker) Backlog() (listeners, longest int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for l := range b.subscribers {
		longest = max(longest, len(l.queue))
	}
	return len(b.subscribers), longest
}
