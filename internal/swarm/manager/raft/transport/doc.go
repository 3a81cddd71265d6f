// Package transport sends raft messages between managers.
//
// Each peer has one long-lived stream of batches; snapshots have streams of their own. Peers that
// only implement SwarmKit's protocol get one call per message. Sending never blocks on a slow or
// unreachable peer: messages that can't be sent are dropped and reported, and raft sends them
// again.
//
// The package manages the peers and their addresses. Messages are interpreted by the raft package,
// which implements [Handler] and [Receiver].
package transport
