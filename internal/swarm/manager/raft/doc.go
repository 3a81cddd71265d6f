// Package raft replicates the store among the managers of a swarm.
//
// A change takes these steps: the store proposes it ([store.Proposer]); the core appends it to the
// log, and passes the messages for the other members to the transport while this manager's disk
// still writes; once a majority has stored the entry, the applier applies it to the store, in the
// order of the log.
//
// All decisions are made by the core, which has no clock, disk, network or goroutine; tests run
// whole swarms of it in virtual time. [Node] drives it with one goroutine for the core, one for the
// disk and one for the applier, so that none of them delays heartbeats. Entries that are ready
// together are written with one sync.
//
// Members are identified by their raft ID and node ID. Addresses are hints that members announce
// again when they change. The raft ID of a removed member is never used again.
//
// While a takeover is open (see [store.View.InTakeover]), managers of Docker may be members, too. Any
// member may lead then: the store proposes only entries that both kinds apply alike.
package raft
