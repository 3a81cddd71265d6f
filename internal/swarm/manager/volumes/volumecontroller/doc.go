// Package volumecontroller keeps the records of local volumes true, and carries out their moves. It runs
// only on the leader.
//
// A record begins here, when a service needs a volume: from the service's running task, or else from a survey
// of the nodes. The scheduler holds the service's tasks until then. It then decides where a new volume will
// be, and asks for a move if a replica cannot run on the node with its data.
//
//	controller.go  the loop
//	reconcile.go   the next version of one record
//	survey.go      finding the home of a volume that has no record, or an outdated one
//	ask.go         questions to nodes, and when to repeat them
//	move.go        the steps of a move
//	move_copy.go   its passes over the data
//	move_check.go  the reasons why a volume cannot move
//
// A move never changes the source, and no task mounts the volume during its last pass. So a move can be undone at
// any step, and a new leader simply copies again. The target becomes current in one transaction, after its data
// is on disk.
package volumecontroller
