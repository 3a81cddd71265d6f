// Package dns is the DNS server of the containers on skep's networks. Each container queries
// 127.0.0.11. Names of the swarm are answered from memory, all others are forwarded to the
// resolver that the container's engine provides.
//
// Queries for names of the swarm never leave the node, even while a name has no addresses.
// Other queries are forwarded unchanged. If the upstream resolver is down, clients get an
// error quickly, and names of the swarm keep working. A container that floods the server does
// not affect others.
//
// The package creates no sockets, enters no network namespaces, applies no search lists
// (clients do), and does not know the source of names. Its caller provides all that, with one
// Client per container.
//
// The path of a query: udp.go and tcp.go receive it; answer.go answers names of the swarm;
// resolver.go forwards others, and caches the responses for a few seconds.
package dns
