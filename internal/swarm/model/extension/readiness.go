package extension

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Readiness is whether a running task can serve. Managers use it to decide when a task may replace
// another.
type Readiness uint8

const (
	// Started means that readiness is unknown: the task has neither a health check nor ports, or its
	// agent is Docker's.
	Started Readiness = iota
	// Awaited means that the task does not accept connections on its ports yet.
	Awaited
	// Ready means that the task's health check has passed, or that its ports accept connections.
	Ready
)

var readinessMessages = []string{
	Started: "started",
	Awaited: "started, but takes no connections on its ports yet",
	Ready:   "started and ready",
}

// Message returns the status message of a running task with this readiness.
func (r Readiness) Message() string { return readinessMessages[r] }

// ReadinessOf returns the readiness in the status of a running task.
func ReadinessOf(s *swarmv1.TaskStatus) Readiness {
	return Readiness(max(slices.Index(readinessMessages, s.GetMessage()), int(Started)))
}
