// Package manager runs one manager of a swarm: the replicated store, the gRPC services for nodes
// and users, and the loops that only the leader runs.
//
// A [Manager] starts and stops these in order. It serves before it joins the raft cluster, because
// the leader probes its address; it leads only with a complete store; and it stops serving before
// it stops raft, so that requests in progress can still be committed.
//
// Package node decides whether this machine runs a manager.
package manager
