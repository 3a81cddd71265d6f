// Package allocator allocates the resources that must be unique in a swarm: subnets and VXLAN IDs
// for networks, virtual addresses and published ports for services, and addresses for tasks and for
// the nodes that run them.
//
// The allocations are kept in memory and derived from the store: a new leader loads them from
// there. Each resource belongs to a task, service, network or node, and is released when that is
// deleted; so nothing leaks if a transaction is lost.
package allocator
