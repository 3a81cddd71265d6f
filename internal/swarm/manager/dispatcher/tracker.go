package dispatcher

import (
	"container/heap"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/lib/wake"
)

const (
	// A node may start maxSessions new sessions within sessionWindow.
	maxSessions   = 3
	sessionWindow = 8 * time.Second
)

var (
	errReplaced         = status.Error(codes.Aborted, "replaced by a newer session of this node")
	errHeartbeatTimeout = status.Error(codes.Aborted, "heartbeat timeout")
	errTooOften         = status.Errorf(codes.Unavailable, "exceeded rate limit count of registrations: this node started %d sessions within %v", maxSessions, sessionWindow)
	errNoSession        = status.Error(codes.NotFound, "node not registered: start a session")
	errWrongID          = status.Error(codes.InvalidArgument, "session invalid: replaced by a newer session of this node")
	errNodeRemoved      = status.Error(codes.PermissionDenied, "this node was removed from the swarm: let it leave, then join again")
)

// sessionTracker tracks the session and the next heartbeat deadline of each node. It has no clock:
// callers pass the time.
type sessionTracker struct {
	// mu guards the fields below. Status changes that follow from an event are queued while it is
	// held, so that the last one queued for a node is the right one.
	mu        sync.Mutex
	nodes     map[string]*nodeSession
	deadlines deadlineHeap
	// earlier is notified when the earliest deadline has moved forward.
	earlier wake.Signal
	// Missed heartbeats may not be the nodes' fault until lateUntil, since this manager was late.
	lateUntil time.Time
	overload  overload
}

// nodeSession is the state of one node. Without a session, the node is expected to start one.
type nodeSession struct {
	nodeID    string
	sessionID string
	signal    *signal
	holder    holder
	// lastSeen is zero if the node has never connected. The deadline of a node that is down is the
	// time at which it went down.
	lastSeen, deadline time.Time
	// period is the heartbeat period that the node received last. A changed setting counts for a
	// node only once the node has received it.
	period time.Duration
	lateAt time.Time              // when its next heartbeat is late; zero before the first one of a session
	starts [maxSessions]time.Time // start times of the last sessions, oldest first
	opened time.Time              // when the session was started or last resumed
	index  int                    // in the heap; -1 if the node has no deadline
}

// signal wakes or ends the handler of a session's stream.
type signal struct {
	changed wake.Signal   // something may have changed
	done    chan struct{} // closed when the handler must return err
	err     error
}

func newSessionTracker() *sessionTracker {
	return &sessionTracker{nodes: map[string]*nodeSession{}, earlier: wake.New()}
}

// expect sets the deadline for a node to start a session, unless it has one. lastSeen is the latest
// time at which another manager may have received a heartbeat, or zero if the node has never
// connected. period is its expected heartbeat period.
func (r *sessionTracker) expect(nodeID string, lastSeen, deadline time.Time, period time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if a := r.session(nodeID); a.sessionID == "" {
		a.lastSeen, a.period = lastSeen, period
		r.setDeadline(a, deadline)
	}
}

// open starts a session, or resumes the one with sessionID, and ends an earlier stream of the node.
// The node sends its first heartbeat when it has received the first message, which may take
// writeTimeout, and then one about every period. onOpen is called under the lock and must not
// block.
func (r *sessionTracker) open(nodeID, sessionID string, now time.Time, period time.Duration, onOpen func()) (string, *signal, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.session(nodeID)
	// The request proves that the node is alive, even if it is rejected for its rate.
	a.lastSeen, a.period, a.lateAt = now, period, time.Time{}
	r.setDeadline(a, now.Add(missedHeartbeats*period+writeTimeout))
	if sessionID == "" || sessionID != a.sessionID {
		if now.Sub(a.starts[0]) < sessionWindow {
			return "", nil, errTooOften
		}
		copy(a.starts[:], a.starts[1:])
		a.starts[maxSessions-1] = now
		a.sessionID = randomid.New()
	}
	a.endStream(errReplaced)
	a.opened = now
	a.signal = &signal{changed: wake.New(), done: make(chan struct{})}
	onOpen()
	return a.sessionID, a.signal, nil
}

// sessionStart returns when the session of a node began or was last resumed. It returns false if the node has none,
// or is silent.
func (r *sessionTracker) sessionStart(nodeID string, now time.Time) (time.Time, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.nodes[nodeID]
	if a == nil || a.sessionID == "" || a.silent(now) {
		return time.Time{}, false
	}
	return a.opened, true
}

// heartbeat records that a node is alive, and returns an error if sessionID is not its current
// session. period is the time to the next heartbeat that the node is about to receive; it is 0 for
// other calls, which don't change when the next heartbeat is due. The deadline of a node without a
// session never moves closer.
func (r *sessionTracker) heartbeat(nodeID, sessionID string, now time.Time, period time.Duration) (*signal, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.nodes[nodeID]
	if a == nil || a.index < 0 {
		return nil, errNoSession
	}
	if period > 0 {
		if !a.lateAt.IsZero() && now.After(a.lateAt) {
			r.overload.recordLate(now)
		}
		a.period, a.lateAt = period, now.Add(period+lateAfter)
	}
	a.lastSeen = now
	if a.check(sessionID) == nil {
		a.holder.confirmed = now
	}
	if deadline := now.Add(missedHeartbeats * a.period); a.sessionID != "" || deadline.After(a.deadline) {
		r.setDeadline(a, deadline)
	}
	return a.signal, a.check(sessionID)
}

// disconnect is called when the handler of the stream with this signal returns. It has no effect if
// the tracker has ended that stream. Otherwise the node has closed it. A node whose machine has
// failed closes nothing, so this one has stopped skep or is restarting it, and its containers run
// on. It gets restartTimeout after its last heartbeat to return.
func (r *sessionTracker) disconnect(nodeID string, signal *signal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if a := r.nodes[nodeID]; a != nil && a.signal == signal && a.index >= 0 {
		a.holder.closed = true
		r.setDeadline(a, later(a.deadline, a.lastSeen.Add(restartTimeout)))
	}
}

func (a *nodeSession) check(sessionID string) error {
	switch {
	case a.sessionID == "":
		return errNoSession
	case a.sessionID != sessionID:
		return errWrongID
	}
	return nil
}

// expire ends the sessions of nodes that have missed their deadlines, and calls onExpired for each,
// which must not block. It returns how many nodes got an extended deadline instead, and the next
// deadline, or zero if there is none.
//
// A single silent node has failed. When many are silent at once, most of them are alive, and this
// manager, the network or all machines are overloaded: restarting their tasks elsewhere would make
// that worse. Deadlines are then extended, up to outageTimeout after the last heartbeat.
func (r *sessionTracker) expire(now time.Time, onExpired func(nodeID string)) (extended int, next time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isDue := func() bool { return len(r.deadlines) > 0 && !r.deadlines[0].deadline.After(now) }
	outage := isDue() && (now.Before(r.lateUntil) || r.manySilent(now))
	for isDue() {
		a := r.deadlines[0]
		if last := a.lastSeen.Add(outageTimeout); outage && last.After(now) {
			r.setDeadline(a, sooner(last, now.Add(missedHeartbeats*a.period)))
			extended++
			continue
		}
		heap.Pop(&r.deadlines)
		a.sessionID, a.deadline = "", now
		a.endStream(errHeartbeatTimeout)
		onExpired(a.nodeID)
	}
	if len(r.deadlines) > 0 {
		next = r.deadlines[0].deadline
	}
	return extended, next
}

// manySilent reports whether more than one node, and more than a third of all, are silent or
// went down recently.
func (r *sessionTracker) manySilent(now time.Time) bool {
	silent, all := 0, 0
	for _, a := range r.nodes {
		if a.lastSeen.IsZero() || now.Sub(a.deadline) >= outageTimeout {
			continue // never connected, or down for long
		}
		all++
		if a.silent(now) {
			silent++
		}
	}
	return silent > 1 && 3*silent > all
}

// silent reports whether 1.5 periods have passed without a heartbeat. The deadlines of nodes that failed
// together are spread over one period, so all are silent at the first.
func (a *nodeSession) silent(now time.Time) bool { return now.Sub(a.lastSeen) >= a.period*3/2 }

func sooner(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// extendDeadlines is called when this manager has been unable to receive heartbeats for a time. All
// nodes get that time in addition, and expire stays lenient for outageTimeout.
func (r *sessionTracker) extendDeadlines(now time.Time, by time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lateUntil = now.Add(outageTimeout)
	for _, a := range r.deadlines {
		a.deadline = a.deadline.Add(by) // keeps the order of the heap
		if !a.lastSeen.IsZero() {
			a.lastSeen = a.lastSeen.Add(by)
		}
	}
}

// remove ends the session of a node that was removed from the swarm.
func (r *sessionTracker) remove(nodeID string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.nodes[nodeID]
	if a == nil {
		return
	}
	a.endStream(errNodeRemoved)
	if a.index >= 0 {
		heap.Remove(&r.deadlines, a.index)
	}
	delete(r.nodes, nodeID)
}

// notify wakes the session of one node, notifyAll those of all nodes.
func (r *sessionTracker) notify(nodeID string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if a := r.nodes[nodeID]; a != nil {
		a.signal.notify()
	}
}

func (r *sessionTracker) notifyAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range r.nodes {
		a.signal.notify()
	}
}

func (l *signal) notify() {
	if l == nil {
		return
	}
	l.changed.Notify()
}

func (a *nodeSession) endStream(why error) {
	if a.signal != nil {
		a.signal.err = why
		close(a.signal.done)
		a.signal = nil
	}
}

func (r *sessionTracker) session(nodeID string) *nodeSession {
	a := r.nodes[nodeID]
	if a == nil {
		a = &nodeSession{nodeID: nodeID, index: -1}
		r.nodes[nodeID] = a
	}
	return a
}

func (r *sessionTracker) setDeadline(a *nodeSession, deadline time.Time) {
	a.deadline = deadline
	if a.index >= 0 {
		heap.Fix(&r.deadlines, a.index)
	} else {
		heap.Push(&r.deadlines, a)
	}
	if a.index == 0 {
		r.earlier.Notify()
	}
}

// deadlineHeap implements [heap.Interface], with the earliest deadline first.
type deadlineHeap []*nodeSession

func (h deadlineHeap) Len() int           { return len(h) }
func (h deadlineHeap) Less(i, j int) bool { return h[i].deadline.Before(h[j].deadline) }
func (h deadlineHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *deadlineHeap) Push(x any) {
	a := x.(*nodeSession)
	a.index = len(*h)
	*h = append(*h, a)
}

func (h *deadlineHeap) Pop() any {
	last := len(*h) - 1
	a := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	a.index = -1
	return a
}
