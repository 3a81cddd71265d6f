// Package shellswarm runs a swarm in a lab, for tests that use it through shell commands, as an operator does.
package shellswarm
