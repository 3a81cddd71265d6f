// Package tasksite decides what the data of a task means for that task: where it must run, why it waits, what its assignment
// claims, and when it must stop.
package tasksite
