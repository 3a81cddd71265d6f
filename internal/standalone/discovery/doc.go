// Package discovery defines how a cluster finds its engines: the interface of discovery backends,
// and the syntax of addresses.
//
// Each backend is a package below this one, and discovery/backends lists them all. Backends only
// provide addresses; the cluster connects to the engines and identifies them. URLs and options are
// compatible with standalone Docker Swarm.
package discovery
