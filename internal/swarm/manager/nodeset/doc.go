// Package nodeset chooses nodes for the tasks of services. It places many identical tasks at a time.
//
// A [Set] is the scheduler's view of all nodes: their resources, allocations and attributes.
// The caller reports every change to it. Identical tasks, those of one version of a service, form
// a [Group], and [Set.Place] places any number of them. The result is the same as placing each
// task separately on the best of all nodes, but each task costs only logarithmic time:
//
//   - The nodes are kept sorted by load, and only changed nodes are re-sorted.
//   - Nodes with equal labels, platform and plugins form a class. Requirements on these attributes
//     are evaluated once per class.
//   - If no node fits a group, a retry needs to check only the nodes in [Set.Changed].
//
// The package does no I/O, reads no clock and starts no goroutines.
//
// Single containers of docker run are scheduled by package multiengine/placement, which follows the
// rules of standalone Docker Swarm and shares none with this package. Their resources can still be
// recorded in a Set, because an [Allocation] does not have to belong to a task.
package nodeset
