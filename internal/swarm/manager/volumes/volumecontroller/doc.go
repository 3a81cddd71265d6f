// Package volumecontroller keeps the records of local volumes true, and carries out their moves. It runs
// only on the leader.
//
// A record begins here, when a service needs a volume: from the service's earlier tasks, or else from a survey
// of the engines. The scheduler holds the service's tasks until then. It then decides where a new volume will
// be, and asks for a move if a replica cannot run on the node with its data.
//
//	controller.go  the loop
//	reconcile.go   the next version of one record
//	survey.go      looking for a volume that has no current copy
//	replicas.go    services that were scaled up from one replica
//	verify.go      records that may be outdated, such as those from a backup
//	probe.go       what one pass has learned from the engines
//	move.go        the steps of a move
//	move_check.go  the reasons why a volume cannot move
//
// A move never changes the source, and no task mounts the volume while it lasts. So a move can be undone at
// any step, and a new leader simply copies again. The target becomes current in one transaction, after its data
// is on disk.
package volumecontroller
