// Package scheduler assigns tasks to nodes.
//
// The scheduler is one loop that runs only on the leader. It watches the store and tracks the free
// resources of every node. Each round chooses nodes for all pending tasks (with package nodeset) and
// commits the assignments in a few large transactions. The next round starts immediately and
// includes the changes that arrived in the meantime.
//
// A task goes from NEW to ASSIGNED in one transaction, which also allocates its addresses and
// ports. If no node fits, the task becomes PENDING with the reason in its status. It is retried
// when a node changes.
//
// Resources of containers that are not tasks, such as those of docker run, also count as used
// ([Others]).
//
// In an update, a new task is placed as if the task that it succeeds were gone.
//
// A task with local volumes goes to the node with their data (package volumes). A replica that uses the network of its
// machine stays there (machine.go). The new data of a stack gets one home (home.go).
//
// Nodes keep the room that failovers would need (spare.go). After the loss of a machine, the replicas that a stack cannot do
// without get their room first (reservations.go). forecast.go runs that code ahead of time, for the loss of each machine.
//
// A round (plan.go) has these steps:
//
//  1. Evict tasks from nodes that no longer meet the service's constraints, or that are overcommitted (evict.go).
//     These tasks become REJECTED, and the orchestrator replaces them.
//  2. Place the tasks with a preassigned node or with local volumes (place.go, volume.go).
//  3. Move a volume if a drain or a constraint keeps its replica from the data (volume_move.go).
//  4. Place the other tasks (place.go).
//  5. If no task has changed, move tasks of services with the label skep.rebalance to new nodes (rebalance.go),
//     and readers back to their volumes (readers.go).
package scheduler
