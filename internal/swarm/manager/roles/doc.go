// Package roles runs on the leader. It changes nodes to their desired roles: it promotes workers
// and demotes managers. It also cleans up after removed nodes.
//
// A manager first leaves the Raft cluster and then becomes a worker. Only one leaves at a time, and
// only if the quorum is kept; failed changes are retried. The leader itself transfers the
// leadership, and the next leader demotes it.
package roles
