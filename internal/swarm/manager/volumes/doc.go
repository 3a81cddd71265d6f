// Package volumes reads and changes the records of local volumes in the store. The components of a manager
// share it; it starts no goroutines and never asks an engine.
//
//	table.go       reading and writing records
//	users.go       the services and tasks that mount each volume
//	site.go        where a task must run, or why it waits; for the scheduler
//	bundle.go      the data that the scheduler gives one home
//	linked.go      data that tasks mount together
//	claim.go       what the assignment of a task decides
//	anonymous.go   the anonymous volumes of replicas
//	identity.go    directories with several paths, and the homes that a deploy records
//	paths.go       directories and files in standbys
//	waiting.go     the tasks that wait for their data
//	ways.go        what a user can do about that
//	group.go       the data that moves and is copied together
//	gather.go      the homes of a stack, and the move that leaves only one
//	move.go        starting and ending moves
//	standby.go     the records of standbys, and failovers
//	protection.go  which standbys there should be
//	commands.go    the other commands of users
//	needed.go      what a prune must keep
//	rollback.go    what a rollback of a service leaves as it is
//	pin.go         records in place of the constraints of release 0.3.0
//	machine.go     nodes on one host, during a takeover
package volumes
