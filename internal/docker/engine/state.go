package engine

import (
	"fmt"
	"slices"
)

// State is the lifecycle state of an engine.
type State int

const (
	// Pending engines have an address, but were not validated yet, or were rejected.
	Pending State = iota
	// Healthy engines respond to probes, and their inventory is current.
	Healthy
	// Unhealthy engines were healthy and have failed their last probes.
	Unhealthy
	// Maintenance engines were excluded by the user: they respond, but get no new containers.
	Maintenance
	// Disconnected engines were removed from the cluster. This state is final.
	Disconnected
)

// transitionTable contains the allowed state transitions.
var transitionTable = map[State][]State{
	Pending:     {Healthy, Maintenance, Disconnected},
	Healthy:     {Unhealthy, Maintenance, Pending, Disconnected},
	Unhealthy:   {Healthy, Maintenance, Pending, Disconnected},
	Maintenance: {Healthy, Unhealthy, Pending, Disconnected},
}

// CanBecome reports whether the transition from s to the given state is allowed.
func (s State) CanBecome(to State) bool { return slices.Contains(transitionTable[s], to) }

// String returns the name shown by `docker info`.
func (s State) String() string {
	switch s {
	case Pending:
		return "Pending"
	case Healthy:
		return "Healthy"
	case Unhealthy:
		return "Unhealthy"
	case Maintenance:
		return "Maintenance"
	case Disconnected:
		return "Disconnected"
	default:
		return fmt.Sprintf("State(%d)", int(s))
	}
}
