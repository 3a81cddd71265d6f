package skepv1

// LargeSwarm is the number of nodes from which on nodes wait longer for a slow manager, and the leader
// waits longer for the nodes of one.
const LargeSwarm = 1000
