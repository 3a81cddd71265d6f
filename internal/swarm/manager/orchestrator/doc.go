// Package orchestrator keeps each service at its desired state. It runs on the leader.
//
// The package reconciler decides what a service needs. This package is the loop around it:
//
//  1. Changes in the store put services into a queue (workqueue.go).
//  2. Each service that is due gets a plan (orchestrator.go).
//  3. The plans are written to the store (apply.go).
//
// The orchestrator never chooses nodes for replicated tasks and never writes a task's status: the
// scheduler and the agents do that.
package orchestrator
