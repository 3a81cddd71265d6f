// Package nodeset is the scheduler for the tasks of services. It places many identical tasks at a
// time.
//
// A [Set] is the scheduler's view of all nodes: their resources, allocations and attributes.
// Its owner reports every change to it. Identical tasks, those of one version of a service, form
// a [Group], and [Set.Place] places any number of them. The result is the same as placing each
// task separately on the best of all nodes, but each task costs only logarithmic time:
//
//   - The nodes are kept sorted by load, and only nodes that have changed are moved.
//   - Requirements on labels, platforms and plugins are evaluated once for all nodes that have
//     the same ones.
//   - A group for which no node was found need not be retried before one of [Set.Changed]
//     fits.
//
// The package does no I/O, reads no clock and starts no goroutines.
//
// Package placement schedules single containers of docker run, in the syntax of standalone
// Swarm, based on a snapshot for each request. The two packages share no rules, because their
// users expect different ones. An [Allocation] is independent of tasks, so that resources used by
// docker run can be recorded in a Set, too.
package nodeset
