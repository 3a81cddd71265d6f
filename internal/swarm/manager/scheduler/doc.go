// Package scheduler assigns tasks to nodes.
//
// One loop, which runs only on the leader, follows the store and keeps the free resources of all
// nodes (package nodeset chooses nodes by them). In each round it chooses nodes for all waiting
// tasks, and stores the assignments in few large transactions. Changes that arrive meanwhile are
// handled in the next round; there is no other delay.
//
// A task goes from NEW to ASSIGNED in one transaction, which also allocates its addresses and
// ports. A task for which no node fits gets the reason in its status once, and is tried again when
// that may have changed.
//
// Resources used by containers outside the swarm are subtracted too ([Others]).
//
// The scheduler also evicts tasks, by setting them to REJECTED, from nodes that no longer meet
// their service's constraints or have fewer resources than are reserved; the orchestrator replaces
// them. It does not change other tasks that have a node.
package scheduler
