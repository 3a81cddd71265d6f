// Package volumes reads and changes the records of local volumes in the store. The components of a manager
// share it; it starts no goroutines and never asks an engine.
//
//	table.go     reading and writing records
//	users.go     the services and tasks that mount each volume
//	site.go      where a task must run, or why it waits; for the scheduler
//	claim.go     what the assignment of a task decides
//	linked.go    data that belongs on one node
//	waiting.go   the tasks that wait for their data
//	move.go      starting and ending moves
//	standby.go   the records of standbys, and failovers
//	protection.go  which standbys there should be
//	commands.go  the other commands of users
//	rollback.go  what a rollback of a service leaves as it is
//	pin.go       records in place of the constraints of release 0.3.0
//	machine.go   nodes on one host, during a takeover
package volumes
