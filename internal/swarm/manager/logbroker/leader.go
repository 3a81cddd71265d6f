package logbroker

import (
	"iter"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// leaderState is the broker's state for one leadership term.
type leaderState struct {
	store *store.Store
	done  chan struct{} // closed when the term ends

	mu            sync.Mutex // guards the fields below and their contents
	subscriptions map[*subscription]bool
	listeners     map[string]*listener // by node ID
}

// listener is the subscription stream of a node.
type listener struct {
	changed  wake.Signal   // subscriptions may have started or ended
	replaced chan struct{} // closed when the node has opened another stream
}

func newLeaderState(s *store.Store) *leaderState {
	return &leaderState{store: s, done: make(chan struct{}), subscriptions: map[*subscription]bool{}, listeners: map[string]*listener{}}
}

// onCommit notifies nodes with new tasks of subscriptions, and ends the wait for nodes and tasks
// that are gone.
func (r *leaderState) onCommit(commit *store.Commit) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.subscriptions) == 0 {
		return
	}
	v, removed := r.store.View(), false
	for _, e := range commit.Events {
		switch o := e.Object.(type) {
		case *swarmv1.Task:
			if e.Action == store.Remove {
				for from := range r.sourcesOf(o.GetNodeId()) {
					from.removeTask(v, o.GetId())
				}
			} else {
				r.addTask(v, o)
			}
			removed = removed || e.Action == store.Remove || tasks.Ended(o)
		case *swarmv1.Node:
			for from := range r.sourcesOf(o.GetId()) {
				from.subscription.changed.Notify()
			}
			removed = removed || e.Action == store.Remove
		case *swarmv1.Service:
			removed = removed || e.Action == store.Remove
		}
	}
	if removed {
		r.checkExhausted()
	}
}

// resync compares all subscriptions with the store, after events were missed.
func (r *leaderState) resync() {
	r.mu.Lock()
	defer r.mu.Unlock()
	v := r.store.View()
	for s := range r.subscriptions {
		for t := range selected(v, s.selector) {
			r.addTask(v, t)
		}
		for _, from := range s.sources {
			for id := range from.logs {
				if v.Tasks.Get(id) == nil {
					from.removeTask(v, id)
				}
			}
		}
		s.changed.Notify()
	}
	r.checkExhausted()
}

// addTask adds a task to all subscriptions that follow it. The caller must hold r.mu.
func (r *leaderState) addTask(v *store.View, t *swarmv1.Task) {
	for s := range r.subscriptions {
		if !s.follow || !selects(s.selector, t) {
			continue
		}
		known := s.sources[t.GetNodeId()] != nil
		if from := s.addTask(t, time.Now()); from != nil && !known {
			r.ask(v, from)
		}
	}
}

// ask starts the requests to a node, if it has a stream. The caller must hold r.mu.
func (r *leaderState) ask(v *store.View, from *source) {
	if r.listeners[from.nodeID] != nil {
		from.askForPast(v, time.Now())
		r.notify(from.nodeID)
	}
}

// sourcesOf yields the sources of a node in all subscriptions. The caller must hold r.mu.
func (r *leaderState) sourcesOf(nodeID string) iter.Seq[*source] {
	return func(yield func(*source) bool) {
		for s := range r.subscriptions {
			if from := s.sources[nodeID]; from != nil && !yield(from) {
				return
			}
		}
	}
}

func (r *leaderState) checkExhausted() {
	v := r.store.View()
	for s := range r.subscriptions {
		if s.follow && s.exhausted.IsZero() && exhausted(v, s.selector) {
			s.exhausted = time.Now()
			s.changed.Notify()
		}
	}
}

// notify wakes the stream of a node. The caller must hold r.mu.
func (r *leaderState) notify(nodeID string) {
	if l := r.listeners[nodeID]; l != nil {
		l.changed.Notify()
	}
}
