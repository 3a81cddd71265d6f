// Package reschedule recreates the containers of failed engines on other engines, if their
// policy asks for it, and removes the duplicates when a failed engine returns.
//
// It works on a record of each such container. Without a swarm, records are read from the engines,
// which are trusted. In a swarm, they hold what a manager has accepted; see accepted.go.
package reschedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/multiengine/events"
	"github.com/skep/skep/internal/multiengine/networks"
	"github.com/skep/skep/internal/multiengine/state"
)

const (
	// rescheduleAfter is the default time for which an engine must not answer before its
	// containers are recreated elsewhere. A daemon that restarts, for example for an upgrade, is
	// back sooner: service managers wait 2 s of this time before they start it again.
	rescheduleAfter = 4 * time.Second
	// neverMetFactor multiplies this time for an engine that this manager has not reached since
	// it started.
	neverMetFactor = 5
	// maxConcurrentMoves bounds the actions in progress over all engines. Moves pull images and
	// start containers, and a failed engine may have had hundreds.
	maxConcurrentMoves = 8
	// maxConcurrentInspects bounds the containers that are inspected for records at the same
	// time.
	maxConcurrentInspects = 8
	// moveRetryMin and moveRetryMax bound the exponential backoff after a failed action.
	moveRetryMin = time.Second
	moveRetryMax = time.Minute
	// maxPassInterval is the time between passes while an engine does not answer, because then
	// time alone can change a decision. minPassInterval is the minimum time between two passes.
	maxPassInterval = time.Second
	minPassInterval = 20 * time.Millisecond
)

// Config configures a Rescheduler. The fields are described in cluster.Config.
type Config struct {
	After time.Duration // 0 for the default
	Store Store         // nil to keep records in memory only
	Term  func(context.Context) (_ context.Context, acting bool)
}

// Rescheduler recreates the containers of failed engines on other engines, and resolves the
// duplicates when a failed engine comes back. It works like a controller: each pass derives the
// next actions only from the recorded containers and the current state of the engines. A failed
// action, or a manager that stopped halfway, therefore only requires another pass.
type Rescheduler struct {
	cfg      Config
	cluster  *state.Cluster
	creator  *create.Creator
	networks *networks.Networks
	events   *events.Broker

	// movesDone counts completed moves, movesFailed counts failed actions.
	movesDone, movesFailed atomic.Uint64
	wake                   wake.Signal

	mu          sync.Mutex
	records     map[string]*ContainerRecord // by container ID; guarded by mu, as are all below
	toInspect   map[string]bool             // records whose container must be inspected (again)
	inspecting  map[string]bool             // records whose container is being inspected
	unsaved     map[string]bool             // records that differ from the store
	inProgress  map[string]bool             // swarm IDs with an action in progress
	retry       map[string]retryState       // by swarm ID, or ID of a container with an unknown outcome; old entries are removed
	downSince   map[string]time.Time        // engine addresses that don't answer, and when this was first noticed
	absentSince map[string]time.Time        // engine addresses in records that are not in the cluster, and when this was first noticed
	doubts      unconfirmedCreates
}

type retryState struct {
	delay backoff.Backoff
	due   time.Time
	// name and err describe a move that has failed; empty for other actions.
	name string
	err  error
}

// New returns a rescheduler with the records in the store.
func New(c *state.Cluster, creator *create.Creator, networks *networks.Networks, events *events.Broker, cfg Config) (*Rescheduler, error) {
	s := &Rescheduler{
		cfg: cfg, cluster: c, creator: creator, networks: networks, events: events, wake: wake.New(),
		records: map[string]*ContainerRecord{}, toInspect: map[string]bool{}, inspecting: map[string]bool{}, unsaved: map[string]bool{},
		inProgress: map[string]bool{}, retry: map[string]retryState{}, downSince: map[string]time.Time{}, absentSince: map[string]time.Time{},
	}
	if cfg.Store == nil {
		return s, nil
	}
	loaded, err := cfg.Store.Load()
	if err != nil {
		return nil, fmt.Errorf("load rescheduling records: %w", err)
	}
	for i := range loaded {
		s.records[loaded[i].ID] = &loaded[i]
	}
	return s, nil
}

// Trigger starts a pass. It must be called when the engines or their states have changed.
func (s *Rescheduler) Trigger() { s.wake.Notify() }

// EngineContainers updates the records of containers that were added or changed, and triggers
// a pass if a container with a record was removed. It does not block.
func (s *Rescheduler) EngineContainers(e *engine.Engine, put, gone []*engine.Container) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// An engine that has left the cluster may still finish a refresh. That must not undo EngineRemoved.
	if s.cluster.EngineAt(e.Address().String()) != e {
		return
	}
	changed := slices.ContainsFunc(gone, func(ec *engine.Container) bool { return s.records[ec.ID] != nil })
	for _, ec := range put {
		if s.doubts.has(state.SwarmIDOf(ec.Labels)) {
			changed = true
		}
		known := s.records[ec.ID]
		switch {
		case s.cluster.InSwarm():
			changed = changed || known != nil // the pass reads the container's state
		case state.IsRescheduled(ec.Labels) && !state.IsSuperseded(ec):
			rec := &ContainerRecord{}
			if known != nil {
				*rec = *known
			}
			rec.update(e, ec)
			s.records[ec.ID], s.toInspect[ec.ID], s.unsaved[ec.ID] = rec, true, true
			changed = true
		case known != nil:
			s.forgetLocked(ec.ID)
			changed = true
		}
	}
	if changed {
		s.Trigger()
	}
}

// ContainerCreated records a new container before it has been inspected.
func (s *Rescheduler) ContainerCreated(e *engine.Engine, id string, r *create.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.doubts.acknowledge(r.SwarmID, id)
	if !state.IsRescheduled(r.Labels) || r.Name == "" || s.cluster.InSwarm() {
		return
	}
	if s.records[id] == nil {
		rec := newRecord(e, id, r, s.creator.BodyFor(e, r))
		s.records[id], s.unsaved[id] = &rec, true
		s.Trigger()
	}
}

// EngineRemoved handles an engine that is no longer in the discovery. If the engine was
// healthy, an administrator has removed it together with its containers, so their records are
// dropped. If it had failed, its containers are still to be moved: where engines register
// themselves, the registration of a failed engine expires.
//
// In a swarm, the managers' state says whether a node was removed; see loadAccepted.
func (s *Rescheduler) EngineRemoved(e *engine.Engine) {
	state, _ := s.hostState(e)
	failed := state == hostFailed || e.State() == engine.Unhealthy
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.downSince, e.Address().String())
	if s.cluster.InSwarm() {
		return
	}
	id := e.Identity()
	for _, rec := range s.records {
		if rec.EngineAddress != e.Address().String() || id != nil && rec.EngineID != id.ID {
			continue
		}
		if failed {
			lost := *rec
			lost.Lost = true
			s.records[rec.ID], s.unsaved[rec.ID] = &lost, true
		} else if id != nil {
			s.forgetLocked(rec.ID)
		}
	}
	s.Trigger()
}

// Run executes passes until ctx is done, then waits for the actions in progress.
func (s *Rescheduler) Run(ctx context.Context) {
	var work sync.WaitGroup
	defer s.save(ctx)
	defer work.Wait()
	for {
		var next time.Duration
		panics.Loop(ctx, "reschedule containers", func(context.Context) { next = s.pass(ctx, &work) })
		if !s.save(ctx) {
			next = cmp.Or(next, maxPassInterval)
		}
		if !waitFor(ctx, minPassInterval, nil) || !waitFor(ctx, next, s.wake) {
			return
		}
	}
}

// waitFor waits for the duration d or for a message from early, whichever comes first. It
// returns false if ctx ended first. If d is 0, it waits for early alone.
func waitFor(ctx context.Context, d time.Duration, early <-chan struct{}) bool {
	var after <-chan time.Time
	if d > 0 {
		t := time.NewTimer(d)
		defer t.Stop()
		after = t.C
	}
	select {
	case <-ctx.Done():
		return false
	case <-after:
	case <-early:
	}
	return true
}

// save writes changed records to the store, and reports whether that has succeeded. Otherwise the
// next call writes them.
func (s *Rescheduler) save(ctx context.Context) bool {
	s.mu.Lock()
	var put []ContainerRecord
	var gone []string
	for id := range s.unsaved {
		if rec := s.records[id]; rec != nil {
			put = append(put, *rec)
		} else {
			gone = append(gone, id)
		}
	}
	clear(s.unsaved)
	s.mu.Unlock()
	var err error
	switch {
	case len(put)+len(gone) == 0:
	case s.cluster.InSwarm():
		err = s.saveAccepted(ctx, put, gone)
	case s.cfg.Store != nil:
		err = s.cfg.Store.Apply(put, gone)
	}
	if err == nil {
		return true
	}
	if !errors.Is(err, errNotLeader) {
		s.cluster.Config.Logger.Error("cannot save rescheduling records, which a restarted manager needs; retrying", "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, rec := range put {
		s.unsaved[rec.ID] = true
	}
	for _, id := range gone {
		s.unsaved[id] = true
	}
	return false
}

// pass computes and starts the next actions. It returns the time after which another pass is
// needed without any event, or 0 if none is needed.
func (s *Rescheduler) pass(ctx context.Context, work *sync.WaitGroup) (next time.Duration) {
	h := s.snapshot()
	term, acting := s.term(ctx)
	actions, hidden, waiting := s.plan(h, acting)
	s.cluster.Hide(hidden)
	s.startInspects(ctx, work, h)
	if acting && !h.unprobed {
		s.startActions(term, work, actions)
		s.removeUnconfirmed(term, work, h)
	}
	if waiting {
		return min(maxPassInterval, cmp.Or(h.next, maxPassInterval))
	}
	return 0
}

// plan updates the records. It returns the next actions, the IDs of the containers to hide, and whether work is left.
func (s *Rescheduler) plan(h *engineSnapshot, acting bool) (actions []action, hidden map[string]bool, waiting bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.retry, func(_ string, r retryState) bool { return time.Since(r.due) > moveRetryMax })
	if s.cluster.InSwarm() {
		s.loadAccepted(h)
	}
	s.forgetAbsent(h)
	s.forgetRemoved(h, acting)
	if acting {
		s.retirePredecessorsOfStopped(h)
	}
	groups := s.groupReplicas(h)
	hidden = map[string]bool{}
	for swarmID, replicas := range groups {
		d := decide(replicas)
		if len(d.actions) == 0 {
			delete(s.retry, swarmID) // so that the next failure starts with the shortest backoff
		}
		for _, id := range d.hidden {
			hidden[id] = true
		}
		actions = append(actions, d.actions...)
	}
	waiting = len(actions) > 0 || len(s.toInspect) > 0 || h.down && len(s.records) > 0 || s.doubts.any()
	return actions, hidden, waiting
}

// groupReplicas returns the replicas by swarm ID for which there may be something to do. The caller
// must hold s.mu.
func (s *Rescheduler) groupReplicas(h *engineSnapshot) map[string][]replica {
	all := map[string][]replica{}
	for id, rec := range s.records {
		_, host := h.engineOf(rec)
		all[rec.SwarmID] = append(all[rec.SwarmID], replica{
			id: id, name: rec.Name, engine: rec.EngineID, host: host, generation: rec.Generation,
			running: rec.Running, started: rec.Started, created: rec.Created, removed: rec.Removed,
		})
	}
	maps.DeleteFunc(all, func(swarmID string, replicas []replica) bool {
		settled := len(replicas) == 1 && replicas[0].host != hostFailed && !replicas[0].removed
		if settled {
			delete(s.retry, swarmID)
		}
		return settled
	})
	return all
}

// startActions starts the actions that are due, up to maxConcurrentMoves.
func (s *Rescheduler) startActions(ctx context.Context, work *sync.WaitGroup, actions []action) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for _, a := range actions {
		rec := s.records[a.replaced.id]
		if rec == nil || len(s.inProgress) >= maxConcurrentMoves || s.inProgress[rec.SwarmID] || now.Before(s.retry[rec.SwarmID].due) {
			continue
		}
		s.inProgress[rec.SwarmID] = true
		work.Go(func() {
			move := panics.Work{Name: "reschedule a container", Object: rec.SwarmID}
			err := panics.Contain(ctx, move, func(ctx context.Context) error { return s.apply(ctx, a, *rec) })
			s.finishAction(ctx, rec.SwarmID, a, err)
		})
	}
}

// finishAction records the result of an action.
func (s *Rescheduler) finishAction(ctx context.Context, swarmID string, a action, err error) {
	s.mu.Lock()
	delete(s.inProgress, swarmID)
	var wait time.Duration
	if err == nil {
		delete(s.retry, swarmID)
	} else {
		r, failedBefore := s.retry[swarmID]
		if !failedBefore {
			r.delay = backoff.Backoff{Min: moveRetryMin, Max: moveRetryMax}
		}
		wait = r.delay.Next()
		r.due = time.Now().Add(wait)
		if (a.step == stepMove || a.step == stepStart) && !errors.Is(err, errNotNeeded) {
			r.name, r.err = a.replaced.name, err
		}
		s.retry[swarmID] = r
	}
	s.mu.Unlock()
	if _, acting := s.term(ctx); acting && err != nil && ctx.Err() == nil && !errors.Is(err, errNotNeeded) {
		s.movesFailed.Add(1)
		s.cluster.Config.Logger.Warn("rescheduling failed; retrying", "action", a.step.String(), "name", a.replaced.name, "container", a.replaced.id, "in", wait, "err", err)
	}
	s.Trigger()
}

// startInspects inspects containers whose records are out of date.
func (s *Rescheduler) startInspects(ctx context.Context, work *sync.WaitGroup, h *engineSnapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.toInspect {
		if len(s.inspecting) >= maxConcurrentInspects {
			return
		}
		rec := s.records[id]
		if rec == nil {
			delete(s.toInspect, id)
			continue
		}
		e, host := h.engineOf(rec)
		if s.inspecting[id] || e == nil || host != hostAnswers {
			continue
		}
		delete(s.toInspect, id)
		s.inspecting[id] = true
		if s.cluster.InSwarm() {
			work.Go(func() { s.confirm(ctx, e, id) })
		} else {
			work.Go(func() { s.inspect(ctx, e, id) })
		}
	}
}

// term reports whether this manager may currently change containers on its own, and returns the
// context for such changes. The context ends with the term, so a decision made in one term is
// not executed in the next.
func (s *Rescheduler) term(ctx context.Context) (_ context.Context, acting bool) {
	if s.cfg.Term == nil {
		return ctx, true
	}
	return s.cfg.Term(ctx)
}

// Moves returns the number of containers that were moved, and that of failed actions.
func (s *Rescheduler) Moves() (done, failed uint64) { return s.movesDone.Load(), s.movesFailed.Load() }
