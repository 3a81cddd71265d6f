package dispatcher

import (
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// expectCompanions is called before a node opens a session. If the node is down, but the same process asks to resume
// its session, then the network has failed, and not the machine. The nodes that fell silent at the same time have
// probably only lost this manager too, and each of them retries at its own pace.
//
// These nodes are DISCONNECTED instead of DOWN for restartGrace. Otherwise the first node to return would take over
// the tasks and the clients of all others.
func (r *leaderState) expectCompanions(nodeID string, request *swarmv1.SessionRequest) {
	if request.GetSessionId() == "" {
		return
	}
	r.sessions.expectCompanions(nodeID, time.Now().Add(restartGrace), func(id string) {
		r.nodeWriter.enqueue(id, nodeUpdate{status: &swarmv1.NodeStatus{
			State: swarmv1.NodeStatus_DISCONNECTED, Message: "expected back after an outage of the network",
			Addr: r.cfg.Store.View().Nodes.Get(id).GetStatus().GetAddr(),
		}})
	})
}

// expectCompanions gives a new deadline to the nodes that went down together with the given one. onExpected is called
// for each of them under the lock, and must not block.
func (r *sessionTracker) expectCompanions(nodeID string, deadline time.Time, onExpected func(nodeID string)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	returned := r.nodes[nodeID]
	if returned == nil || !returned.hasExpired() {
		return
	}
	for _, other := range r.nodes {
		together := other.lastSeen.Sub(returned.lastSeen).Abs() < missedHeartbeats*returned.period
		if other != returned && other.hasExpired() && together {
			r.setDeadline(other, deadline)
			onExpected(other.nodeID)
		}
	}
}

// hasExpired reports whether this leader has marked the node as down.
func (a *nodeSession) hasExpired() bool { return a.index < 0 && !a.lastSeen.IsZero() }
