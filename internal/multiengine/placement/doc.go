// Package placement is the scheduler for single containers: it selects the engine on which a
// container runs.
//
// It consists of pure functions: the input is a list of nodes and a request, the output is a
// ranking of the nodes, or the reasons why no node is suitable. It reads no clock, does no I/O,
// starts no goroutines and keeps no state between calls, so the result depends only on the
// input, and not on the order of the nodes. The caller creates the snapshot of the nodes, calls
// [Policy.Best] and creates the container; reservations and retries in between are up to the
// caller.
//
// A decision has three steps:
//
//  1. Filters remove unsuitable nodes, in the order of the policy. The last check removes
//     nodes without enough free CPU or memory. It cannot be disabled and applies to all
//     strategies.
//  2. Soft expressions narrow down the remaining nodes. They are applied one by one, in the
//     order of the filters (by default affinities, then constraints) and then in the given
//     order. An expression that no remaining node satisfies is ignored; the others still apply.
//  3. The strategy ranks the remaining nodes.
//
// The reasons for rejected nodes are only computed if no node is left, in a second pass: see
// [UnplaceableError].
//
// The syntax of constraints and affinities and the rules of the filters come from standalone
// Docker Swarm. The package deviates from it only where Swarm has a bug;
// docs/manage/from-standalone-swarm.md lists the differences. docs/manage/placement.md describes all of this
// for users.
package placement
