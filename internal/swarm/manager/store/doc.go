// Package store holds the state of a swarm: ten kinds of objects, replicated by Raft, identical on
// every manager.
//
// A [View] is an immutable snapshot. Reading one needs no lock, and it never changes.
// [Store.Update] runs a transaction, on the leader only. The transaction is based on the head,
// which includes transactions that are not committed yet, and Update returns once the change is
// committed and visible locally. [Store.Watch] returns each committed transaction once, in order.
//
// Stored objects are immutable. To change one, make a [Copy], replace fields in it, and pass it to
// [Tx.Update].
//
// The package has no network or disk access: the raft package calls Lead, Follow, Apply and
// Restore, and receives proposals through [Proposer].
package store
