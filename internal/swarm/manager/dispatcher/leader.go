package dispatcher

import (
	"bytes"
	"context"
	"errors"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/reported"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
)

const (
	refreshInterval = time.Second
	// maxWakeDelay is the delay of a timer from which on this manager considers itself overloaded,
	// and extends the deadlines of all nodes.
	maxWakeDelay = 250 * time.Millisecond
)

// leaderState is the dispatcher's state for one leadership term.
type leaderState struct {
	cfg          Config
	sessions     *sessionTracker
	changes      *taskChanges
	nodeWriter   *nodeWriter
	statusWriter *statusWriter
	done         chan struct{} // closed when the term ends
	previous     *previousPeriod
	writes       reported.Limiter // of descriptions, and of statuses without a new state

	refreshMu sync.Mutex // serializes refresh, so that the newest information is kept
	// shared is nil until a cluster object and managers are known.
	shared atomic.Pointer[sharedInfo]
}

// sharedInfo is the part of the session message that is the same for all nodes. It is immutable.
type sharedInfo struct {
	managers []*swarmv1.WeightedPeer
	keys     []*swarmv1.EncryptionKey
	root     []byte
}

func newLeaderState(cfg Config, former *previousPeriod) *leaderState {
	over := make(chan struct{})
	return &leaderState{
		cfg: cfg, sessions: newSessionTracker(), changes: newTaskChanges(),
		nodeWriter: newNodeWriter(cfg), statusWriter: newStatusWriter(cfg, over),
		done: over, previous: former,
	}
}

// grace returns how long nodes have to connect to a new leader. Some notice the loss of the old one
// only when they send their next heartbeat.
func (r *leaderState) grace() time.Duration {
	return r.previous.remaining(time.Now()) + missedAtTakeover*max(r.period(), minPeriod)
}

// takeOver expects a session of every node that is not down within grace. It writes nothing, so
// nodes that connect in time don't change in the store.
func (r *leaderState) takeOver(grace time.Duration) {
	now, view, period := time.Now(), r.cfg.Store.View(), r.period()
	predecessor := r.cfg.Predecessor()
	for n := range view.Nodes.All() {
		switch state := n.GetStatus().GetState(); {
		case state == swarmv1.NodeStatus_DOWN:
		case state == swarmv1.NodeStatus_UNKNOWN:
			r.sessions.expect(n.GetId(), time.Time{}, now.Add(max(joinTimeout, grace)), period)
		case n.GetId() == predecessor: // its machine has not failed, and it is probably restarting skep
			r.sessions.expect(n.GetId(), now, now.Add(max(restartTimeout, grace)), period)
		default:
			r.sessions.expect(n.GetId(), now, now.Add(grace), period)
		}
	}
	r.refresh()
}

func (r *leaderState) period() time.Duration {
	view := r.cfg.Store.View()
	return period(view.Cluster(), view.Nodes.Len(), r.sessions.overload.active(time.Now()))
}

// refresh updates the shared part of the session messages, and wakes all sessions if it has
// changed.
func (r *leaderState) refresh() {
	r.refreshMu.Lock()
	defer r.refreshMu.Unlock()
	var managers []*swarmv1.WeightedPeer
	for _, m := range r.cfg.Members() {
		if m.GetPeer().GetAddr() != "" {
			managers = append(managers, m)
		}
	}
	c := r.cfg.Store.View().Cluster()
	old := r.shared.Load()
	// Nodes drop managers that are missing from a list, so never send an empty one: keep the last
	// known managers.
	if len(managers) == 0 && old != nil {
		managers = old.managers
	}
	if c == nil || len(managers) == 0 {
		return
	}
	now := &sharedInfo{managers: managers, keys: c.GetNetworkBootstrapKeys(), root: c.GetRootCa().GetCaCert()}
	if !now.equal(old) {
		r.shared.Store(now)
		r.sessions.notifyAll()
	}
}

func (c *sharedInfo) equal(o *sharedInfo) bool {
	return o != nil && bytes.Equal(c.root, o.root) && slices.EqualFunc(c.managers, o.managers, same) && slices.EqualFunc(c.keys, o.keys, same)
}

func same[T proto.Message](a, b T) bool { return proto.Equal(a, b) }

// monitorHeartbeats marks nodes DOWN that have missed their deadlines, and refreshes the list of
// managers.
func (r *leaderState) monitorHeartbeats(ctx context.Context) error {
	members := time.NewTicker(refreshInterval)
	defer members.Stop()
	var warned time.Time
	for {
		now := time.Now()
		var silent []string
		extended, next := r.sessions.expire(now, func(nodeID string) {
			silent = append(silent, nodeID)
			r.markDown(nodeID)
		})
		for _, id := range silent {
			r.cfg.Logger.Warn("node missed its heartbeats; marking it DOWN", "node", id)
		}
		if extended > 0 && now.Sub(warned) >= outageTimeout {
			warned = now
			r.cfg.Logger.Warn("many nodes missed heartbeats at once, or this manager is overloaded; delaying status DOWN")
		}
		wakeAt := now.Add(refreshInterval) // at the latest, by the ticker
		if !next.IsZero() && next.Before(wakeAt) {
			wakeAt = later(next, now.Add(minExpireInterval))
		}
		select {
		case <-time.After(time.Until(wakeAt)):
		case <-r.sessions.earlier:
		case <-members.C:
			r.refresh()
		case <-ctx.Done():
			return nil
		}
		// If this manager is late, heartbeats are delayed on this side as well. They wait for a processor behind
		// all other goroutines, while one that a timer has woken runs first.
		runtime.Gosched()
		if late := time.Since(wakeAt); late > maxWakeDelay {
			r.sessions.extendDeadlines(time.Now(), late)
		}
	}
}

func (r *leaderState) markDown(nodeID string) {
	r.nodeWriter.enqueue(nodeID, nodeUpdate{status: &swarmv1.NodeStatus{
		State: swarmv1.NodeStatus_DOWN, Message: extension.MessageHeartbeatFailure,
		Addr: r.cfg.Store.View().Nodes.Get(nodeID).GetStatus().GetAddr(),
	}})
}

// watchStore forwards changes of nodes, tasks and the cluster to the sessions.
func (r *leaderState) watchStore(ctx context.Context, watch *store.Watch) error {
	for {
		commit, err := watch.Next(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, store.ErrLagged):
			_, watch = r.cfg.Store.Watch(store.KindNode, store.KindCluster, store.KindTask)
			r.takeOver(r.grace()) // the missed events may have created nodes
			r.sessions.notifyAll()
			r.changes.resyncAll()
			continue
		case err != nil:
			return err
		}
		r.changes.add(commit)
		for _, e := range commit.Events {
			switch o := e.Object.(type) {
			case *swarmv1.Cluster:
				r.refresh()
			case *swarmv1.Node:
				r.onNodeEvent(e, o)
			}
		}
	}
}

func (r *leaderState) onNodeEvent(e store.Event, n *swarmv1.Node) {
	switch e.Action {
	case store.Create:
		r.sessions.expect(n.GetId(), time.Time{}, time.Now().Add(joinTimeout), r.period())
	case store.Update:
		if !sameForNode(e.Old.(*swarmv1.Node), n) {
			// An engine that is promoted asks one of the managers that it knows, and only once.
			r.refresh()
			r.sessions.notify(n.GetId())
		}
	case store.Remove:
		r.sessions.remove(n.GetId())
	}
}

// sameForNode reports whether two versions of a node are equal but for the fields that the node
// doesn't need to receive, such as its own status and description.
func sameForNode(a, b *swarmv1.Node) bool {
	if a == b {
		return true
	}
	if a == nil || b == nil {
		return false
	}
	a, b = store.Copy(a), store.Copy(b)
	for _, n := range []*swarmv1.Node{a, b} {
		n.Meta, n.Status, n.Description, n.ManagerStatus = nil, nil, nil, nil
	}
	return proto.Equal(a, b)
}

// nodeHost returns the host part of addr, or of this manager's own advertised address if addr is
// empty.
func (r *leaderState) nodeHost(nodeID, addr string) string {
	if addr == "" { // the manager's own node
		for _, m := range r.cfg.Members() {
			if m.GetPeer().GetNodeId() == nodeID {
				addr = m.GetPeer().GetAddr()
			}
		}
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return ""
	}
	return host
}
