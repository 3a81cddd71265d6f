// Package harness starts swarms on the machines of a lab. All tests and benchmarks on real engines use it.
//
// A test calls [Machines], and a benchmark [New]. Both then prepare the daemons, and call [Swarm.Form].
package harness
