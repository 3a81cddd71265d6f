// Package dispatcher is the leader's side of the sessions with all nodes. It tracks heartbeats,
// sends nodes their tasks and the cluster's settings, and records the statuses that they report.
//
// A change of the leader writes nothing about nodes that connect to the new one in time. Each node
// costs its open streams and an entry in the session tracker (tracker.go). Changes of nodes are
// written by one writer (nodewriter.go), many nodes in a transaction. Descriptions are checked
// by themselves (description.go) and against those of other nodes (claims.go). Other managers pass on
// the heartbeats of their nodes in batches (relay.go).
//
// One watcher of the store groups task changes by node (changes.go). Each node's stream
// (assignments.go) sends the difference to what was sent before (sent.go), as fast as the node
// receives it. Task statuses come in through tasks.go, as calls or on a stream, and are written in
// batches (statuswriter.go).
package dispatcher
