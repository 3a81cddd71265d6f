// Package registry runs a real image registry with a password in the LAN of a lab, for tests and
// benchmarks. Engines reach it through a proxy that can delay, throttle, hang and refuse. Images are
// pushed without an engine, so no node knows them.
package registry
