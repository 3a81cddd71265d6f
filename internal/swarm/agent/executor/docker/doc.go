// Package docker runs tasks as containers, using the API of the machine's Docker Engine. Names,
// labels and options are the same as in Docker's swarm mode, so that existing tools recognize
// them.
//
// The package stores no state: containers and networks are labeled with their task's ID, and each
// method completes what an interrupted call has created. Containers and networks without such a
// label are never changed.
package docker
