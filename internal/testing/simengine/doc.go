// Package simengine simulates Docker Engines: the HTTP API with containers that "run" without a
// process. Thousands of engines with tens of thousands of containers fit into one process, for
// tests, benchmarks, and demonstrations on machines without a real engine. Package enginetest uses
// it for unit tests and adds faults.
//
// The package owns the simulated engines, their listeners and their connections. The visible state
// is consistent: a started container is listed as running, events are sent, wait returns when it
// stops, a published port is allocated, and an engine that loses power still has its containers
// afterwards. Everything else is omitted: there are no processes, image layers or network packets.
// Requests that are not simulated get status 501 with an explanation. No real engine is involved,
// and all state is lost when the process ends.
package simengine
