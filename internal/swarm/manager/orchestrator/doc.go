// Package orchestrator keeps each service at its desired state: it creates tasks, replaces tasks
// that end, runs updates and rollbacks, and removes old tasks. Replicated services, global services
// and both kinds of jobs share one model: a service has slots, which are numbers or nodes, and each
// slot has at most one running task, and perhaps a prepared replacement.
//
// What a service needs is a pure function of the store and the time: see reconcile. One loop, which
// runs only on the leader, applies the resulting plans. All state that matters is in the store, so
// a new leader continues where the last one stopped.
//
// The orchestrator never chooses nodes for replicated tasks and never writes a task's status: the
// scheduler and the agents do that.
package orchestrator
