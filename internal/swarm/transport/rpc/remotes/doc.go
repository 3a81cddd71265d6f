// Package remotes tracks the known managers of a swarm: their addresses, and how reliably they
// respond. The caller persists them.
package remotes
