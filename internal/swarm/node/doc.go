// Package node manages this machine's membership in a swarm: its identity, its role, and the state
// directory.
//
// A [Node] is a member of one swarm or of none. Init, Join, Leave and Unlock write their intent to
// disk before they act, so that the next start completes or undoes what a crash interrupted (see
// phase in settings.go). While skep runs, the membership is a state machine (see state.go).
//
// A member always runs an agent, and also a manager while its certificate has the manager role. Role
// changes arrive as certificates: the leader changes the role, the agent learns of it in its session
// and renews the certificate, and the manager is started or stopped.
//
// The package depends neither on the engine nor on HTTP: internal/daemon provides the
// [Components] and serves the Docker API on top of a Node.
package node
