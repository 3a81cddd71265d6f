// Package docker runs tasks as containers, using the API of the machine's Docker Engine. The packages below it
// translate tasks (containerspec), keep their secrets and configs (taskfiles), read their logs (loglines), and check
// that a container can start (preflight).
//
// The package stores no state: containers and networks are labeled with their task's ID, and each
// method completes what an interrupted call has created. Containers and networks without such a
// label are never changed.
package docker
