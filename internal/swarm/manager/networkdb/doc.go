// Package networkdb sends nodes the state of their networks: the endpoints of tasks, services and other
// nodes. It implements the skepv1.Networks service. Each manager runs it on its own replica of the
// swarm's state, whether it leads or not.
//
// A networkState has everything that can be sent, and is PURE. One goroutine keeps it in sync with
// the store. There are no queues for nodes: when a node's stream is ready for another message, it
// reads what has changed since its last one.
//
// # Protocol
//
// A node calls Follow with its epoch and the version of each network that it knows. If the epoch is
// another manager's, the versions are ignored, but the response still lists the networks that the
// node no longer needs. It drops the networks in left. A complete update replaces everything that
// the node knows of a network; an incremental one has only changes.
//
// A node that asks for it gets entries without the fields that it knows already: see shortForms. It
// restores them, so nodes of all releases have the same state.
//
// Large updates are split into parts, of which only the last has a version. In a complete update
// only the first part is marked as complete, and it is always in the first message: from then on
// the node has no version of that network, even if it keeps using the old state until the last
// part. During an incremental update the old version remains valid. A node whose stream breaks
// between parts reports the versions that it has in its next call, and receives the rest again.
// Nodes that know the field more apply all parts together.
//
// A node acknowledges a version when its kernel and its DNS server have applied it, and it sends
// one acknowledgment after the first response even if that had no changes. Settle waits for these
// acknowledgments.
package networkdb
