package engine

import (
	"context"
	"fmt"
	"time"
)

// move changes the state and notifies the observer, one transition at a time. Illegal
// transitions are ignored: they come from probes that ended after the engine was removed.
func (e *Engine) move(to State, err error) {
	e.transitions.Lock()
	defer e.transitions.Unlock()
	e.moveLocked(to, err)
}

// moveLocked is like move, but the caller holds e.transitions.
func (e *Engine) moveLocked(to State, err error) {
	e.mu.Lock()
	from := e.state
	if to == Healthy && e.maintenance {
		to = Maintenance
	}
	if from != to && !from.CanBecome(to) {
		e.mu.Unlock()
		return
	}
	e.lastErr = err
	if err == nil {
		e.failures = 0
		e.updated = time.Now()
	}
	e.state = to
	answers := to == Healthy || to == Maintenance
	if answered := e.answers.Swap(answers); answers && !answered {
		e.connected = time.Now()
	}
	if answers && e.alive.Err() != nil {
		e.alive, e.die = context.WithCancel(context.Background())
	}
	if !answers {
		e.die()
	}
	e.mu.Unlock()
	if from != to {
		e.cfg.Observer.EngineState(e, from, to, err)
	}
}

// AwaitObserver blocks until the observer has been notified of the current state. Other methods show a
// new state a moment earlier. The observer must not call it.
func (e *Engine) AwaitObserver() {
	e.transitions.Lock()
	defer e.transitions.Unlock()
}

func (e *Engine) becomeHealthy() { e.move(Healthy, nil) }

func (e *Engine) becomePending(err error) {
	e.transport.CloseIdleConnections()
	e.move(Pending, err)
	e.forget()
}

func (e *Engine) disconnect() {
	e.move(Disconnected, nil)
	e.forget()
	e.transport.CloseIdleConnections()
	e.multiplexed.close()
}

// forget clears the inventory, because outdated objects must not be shown.
func (e *Engine) forget() {
	seq := e.seq.Add(1)
	e.containers.clear(seq)
	e.images.put(seq, ImageSet{})
	e.networks.put(seq, nil)
	e.volumes.put(seq, nil)
}

func (e *Engine) probeSucceeded() {
	e.mu.Lock()
	recovered := e.failures > 0
	e.failures, e.lastErr, e.updated = 0, nil, time.Now()
	e.mu.Unlock()
	if recovered {
		e.cfg.Observer.EngineObjects(e)
	}
}

func (e *Engine) probeFailed(err error) {
	e.mu.Lock()
	e.failures++
	condemned, first := e.failures >= e.cfg.FailureRetry, e.failures == e.cfg.FailureRetry
	e.lastErr = err
	e.mu.Unlock()
	e.cfg.Observer.EngineObjects(e)
	if first { // the node may be back at another address
		e.multiplexed.close()
	}
	if condemned {
		e.transport.CloseIdleConnections()
		e.move(Unhealthy, fmt.Errorf("%d probes in a row failed, the last: %w", e.cfg.FailureRetry, err))
	}
	if condemned && e.nodeIsDown() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.endStreams()
		e.streams, e.endStreams = context.WithCancel(context.Background())
	}
}

func (e *Engine) nodeIsDown() bool {
	return e.cfg.Node != nil && e.cfg.NodeIsUp != nil && !e.cfg.NodeIsUp()
}

// AfterNodeLost calls f in its own goroutine when the engine is unhealthy and the swarm misses the heartbeats of its
// node. A machine without power closes no connection. Failed probes alone are no reason to end streams, because the
// engine or this manager may only be busy. stop is like that of [context.AfterFunc].
func (e *Engine) AfterNodeLost(f func()) (stop func() bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return context.AfterFunc(e.streams, f)
}

func (e *Engine) setError(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.lastErr = err
}

// SetMaintenance excludes the engine from placement, or includes it again. An engine that is not
// healthy enters maintenance once it has recovered.
func (e *Engine) SetMaintenance(on bool) {
	e.transitions.Lock()
	defer e.transitions.Unlock()
	e.mu.Lock()
	e.maintenance = on
	state, err := e.state, e.lastErr
	e.mu.Unlock()
	switch {
	case on && state == Healthy:
		e.moveLocked(Maintenance, err)
	case !on && state == Maintenance:
		e.moveLocked(Healthy, err)
	}
}

// aliveContext returns a context that is canceled when the engine fails its health checks.
// Before the engine is healthy for the first time, the context is never canceled, because the
// first requests have their own timeouts.
func (e *Engine) aliveContext() context.Context {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.state == Healthy || e.state == Maintenance {
		return e.alive
	}
	return context.Background()
}

// Status is a snapshot of an engine's health.
type Status struct {
	State    State
	Failures int       // consecutive failed probes
	Err      error     // reason for the failures; nil if there are none
	Updated  time.Time // time of the last response
	// Connected is when the engine last began to answer, or zero.
	Connected time.Time
}

// Status returns the engine's health.
func (e *Engine) Status() Status {
	e.mu.Lock()
	defer e.mu.Unlock()
	return Status{State: e.state, Failures: e.failures, Err: e.lastErr, Updated: e.updated, Connected: e.connected}
}

// State returns the engine's state.
func (e *Engine) State() State { return e.Status().State }

// Answers reports whether the engine currently responds to requests.
func (e *Engine) Answers() bool { return e.answers.Load() }

// Health returns 100 if the last probe succeeded, less for each consecutive failure, and 0 if
// the engine must not receive new containers.
func (e *Engine) Health() int {
	s := e.Status()
	if s.State != Healthy {
		return 0
	}
	return max(1, 100-100*s.Failures/e.cfg.FailureRetry)
}

// Address returns the engine's address.
func (e *Engine) Address() Address { return e.addr }

// Identity returns the last known identity, or nil before the first connection.
func (e *Engine) Identity() *Identity { return e.identity.Load() }

// Node returns the engine's ID and name. Before the first connection, only those of a swarm's node are known.
func (e *Engine) Node() (id, name string) {
	if known := e.Identity(); known != nil {
		return known.ID, known.Name
	}
	if e.cfg.Node != nil {
		return e.cfg.Node()
	}
	return "", ""
}

// Name returns the engine's name, or its address until the name is known.
func (e *Engine) Name() string {
	if _, name := e.Node(); name != "" {
		return name
	}
	return e.addr.String()
}

// Containers returns the containers of the inventory in no particular order. In a swarm, tasks are not among them.
func (e *Engine) Containers() []*Container { return e.containers.all() }

// Container returns the container with this full ID, or nil.
func (e *Engine) Container(id string) *Container { return e.containers.get(id) }

// Images returns the engine's images.
func (e *Engine) Images() ImageSet { return e.images.get() }

// Networks returns the networks. The slice must not be modified.
func (e *Engine) Networks() []*Network { return e.networks.get() }

// Volumes returns the volumes. The slice must not be modified.
func (e *Engine) Volumes() []*Volume { return e.volumes.get() }
