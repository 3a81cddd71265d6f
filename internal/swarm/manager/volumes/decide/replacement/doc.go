// Package replacement has the transactions that change which data is current. docs/design/replacing-data.md describes the
// operation that most of them belong to.
//
//	move.go, failover.go, handover.go   how each kind of operation starts, and what its commit stores
//	steps.go                            the phases that all kinds share, and their failures
//	writers.go                          the tasks that must stop, and the services that a restore holds
//	commands.go                         the commands that choose among the copies that nodes have
package replacement
