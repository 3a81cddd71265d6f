package logbroker

import (
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/tasks"
)

// leaderState is the broker's state for one leadership term.
type leaderState struct {
	store *store.Store
	done  chan struct{} // closed when the term ends

	mu            sync.Mutex // guards the fields below and their contents
	subscriptions map[string]*subscription
	listeners     map[string]*listener // by node ID
}

// listener is the subscription stream of a node.
type listener struct {
	changed  wake.Signal   // subscriptions may have started or ended
	replaced chan struct{} // closed when the node has opened another stream
}

func newLeaderState(s *store.Store) *leaderState {
	return &leaderState{store: s, done: make(chan struct{}), subscriptions: map[string]*subscription{}, listeners: map[string]*listener{}}
}

// onCommit notifies nodes with new tasks of subscriptions, and ends the wait for nodes and tasks
// that are gone.
func (r *leaderState) onCommit(commit *store.Commit) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.subscriptions) == 0 {
		return
	}
	removed := false
	for _, e := range commit.Events {
		switch o := e.Object.(type) {
		case *swarmv1.Task:
			if e.Action != store.Remove {
				r.addTask(o)
			}
			removed = removed || e.Action == store.Remove || tasks.Ended(o)
		case *swarmv1.Node:
			if e.Action == store.Remove || !available(o) {
				r.disconnectNode(o.GetId())
				removed = removed || e.Action == store.Remove
			}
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
	for _, s := range r.subscriptions {
		for t := range selected(v, s.selector) {
			r.addTask(t)
		}
		for id := range s.sources {
			if !available(v.Nodes.Get(id)) {
				r.disconnectNode(id)
			}
		}
	}
	r.checkExhausted()
}

// addTask adds the node of a task to all subscriptions that follow the task. The caller must hold
// r.mu.
func (r *leaderState) addTask(t *swarmv1.Task) {
	for _, s := range r.subscriptions {
		if s.follows() && selects(s.selector, t) && s.join(t, all(s.options, nil), time.Now()) {
			r.notify(t.GetNodeId())
		}
	}
}

func (r *leaderState) disconnectNode(nodeID string) {
	for _, s := range r.subscriptions {
		s.failNode(nodeID, unavailable(nodeID))
	}
}

func (r *leaderState) checkExhausted() {
	v := r.store.View()
	for _, s := range r.subscriptions {
		if s.follows() && s.exhausted.IsZero() && exhausted(v, s.selector) {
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
