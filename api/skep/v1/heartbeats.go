package skepv1

// LargeSwarm is the number of nodes at which timeouts grow: nodes wait longer for a slow manager, and
// the leader waits longer for that manager's nodes.
const LargeSwarm = 1000
