package dispatcher

import (
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// maxRivals is the number of rivals that are remembered for one node. Further ones wait.
const maxRivals = 8

var (
	errClone     = status.Error(codes.AlreadyExists, "another machine has a session as this node")
	errContested = status.Error(codes.Unavailable, "an earlier process of this node may still have a session: try again")
)

// holder is the process that has a node's session.
type holder struct {
	instance string
	// confirmed is the time of its last request for a session, or of the last heartbeat in one.
	confirmed time.Time
	closed    bool // it has closed its stream
	// rivals are other processes that have asked for a session, with the time of their first request.
	rivals map[string]time.Time
}

// admit decides whether the process instance may have a node's session. Nothing on a disk tells a clone
// from a restart; the difference is that the earlier process lives on. So a new process waits until the
// holder has either ended or proven that. Engines name no instance.
func (r *sessionTracker) admit(nodeID, instance string, now time.Time, period time.Duration) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.session(nodeID)
	h := &a.holder
	since, isRival := h.rivals[instance]
	longest := max(period, a.period)
	// A holder closes its stream for each new session too, which must not let a waiting rival in.
	ended := now.Sub(h.confirmed) >= missedHeartbeats*longest || h.closed && !isRival
	switch {
	case instance == h.instance:
		h.confirmed, h.closed = now, false
		return nil
	case isRival && h.confirmed.Sub(since) > longest: // too late for a heartbeat that was under way
		delete(h.rivals, instance)
		return errClone
	case instance == "" || h.instance == "" || ended:
		*h = holder{instance: instance, confirmed: now}
		return nil
	}
	if !isRival && len(h.rivals) < maxRivals {
		if h.rivals == nil {
			h.rivals = map[string]time.Time{}
		}
		h.rivals[instance] = now
	}
	r.setDeadline(a, later(a.deadline, now.Add(missedHeartbeats*longest+writeTimeout))) // it may be a restart
	return errContested
}
