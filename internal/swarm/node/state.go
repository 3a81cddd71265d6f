package node

import "slices"

// state is the stage of a node's membership. Unlike the phase on disk, it begins anew at each start.
type state string

const (
	inactive    state = "inactive"    // in no swarm
	locked      state = "locked"      // the node's key needs the unlock key
	enrolling   state = "enrolling"   // waiting for the first certificate
	registering state = "registering" // waiting for a manager to accept the agent's session
	starting    state = "starting"    // waiting for the node's own manager, if it has that role
	active      state = "active"      // a lost session or a change of the role does not end it
	failed      state = "failed"      // needs an operator
)

// legalMoves returns the other states to which a node may move from s. Leave leads to inactive from
// every state. `docker swarm init --force-new-cluster` leads back to registering.
func (s state) legalMoves() []state {
	return map[state][]state{
		inactive:    {locked, enrolling, registering, failed},
		locked:      {enrolling, registering, failed, inactive},
		enrolling:   {registering, failed, inactive},
		registering: {starting, failed, inactive},
		starting:    {active, registering, failed, inactive},
		active:      {registering, failed, inactive},
		failed:      {registering, inactive},
	}[s]
}

// moveTo sets the node's state and its error, which may be nil, and wakes the waiters of Changed.
// n.mu must be held. An illegal move is a bug. It is logged but made nevertheless, because the caller
// has already done what the move records.
func (n *Node) moveTo(next state, err error) {
	if next != n.state && !slices.Contains(n.state.legalMoves(), next) {
		n.log.Error("illegal change of the membership state; this is a bug in skep", "from", n.state, "to", next)
	}
	n.state, n.err = next, err
	n.changed.Notify()
}

// fail records an error that needs an operator.
func (n *Node) fail(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.moveTo(failed, err)
}

// setRetryError records the error of an attempt that will be repeated; nil clears it. It never
// replaces the error of a failed node.
func (n *Node) setRetryError(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.state != failed {
		n.moveTo(n.state, err)
	}
}
