// Package rpc connects the nodes of a swarm: gRPC over mutual TLS, with one table (rules.go) of the
// callers that each method permits and of the methods that only the leader serves.
//
// A [Server] authenticates and authorizes each call before it reaches a service. A manager that is
// not the leader forwards calls for the leader as undecoded bytes. Services get the caller from
// [CallerFrom]. [Server.Recheck] applies a removal, a demotion or a rotation of the root to open
// connections. The package neither implements services nor elects leaders: [Leader] finds
// the leader.
package rpc
