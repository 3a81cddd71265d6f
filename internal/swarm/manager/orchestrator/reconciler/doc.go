// Package reconciler decides which tasks a service needs. It has no I/O, no clock and no randomness:
// the same Input always gives the same Plan.
//
// All modes of services share one model. A service has slots, which are numbers or, for global
// services, nodes. Each slot should have one running task. Reconcile works in these steps:
//
//  1. Group the tasks by slot, add missing slots and remove surplus ones (scale.go).
//  2. Determine the phase of each slot (slot.go).
//  3. Pause or roll back a failing update (update.go), or begin a job's scheduled run (job.go).
//  4. Apply the rule of each slot's phase (slot.go, with restart.go, successor.go, startfirst.go and ready.go).
//  5. Replace outdated tasks, as many as the update's parallelism allows (update.go).
//  6. Delete old tasks (history.go).
//
// large.go only saves time and memory for large services. No rule depends on it.
package reconciler
