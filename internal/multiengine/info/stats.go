package info

import (
	"github.com/skep/skep/internal/docker/engine"
)

// Stats are metrics of a cluster.
type Stats struct {
	Engines            map[string]int // by state; every state has an entry
	Containers         map[string]int // running, paused, stopped
	Reservations       int            // containers being created
	Moved, MovesFailed uint64         // containers moved from failed engines; failed attempts
	EventListeners     int
	EventsQueued       int // length of the longest listener queue
}

// Stats returns the current metrics. It sends no requests to engines.
func (s *Reporter) Stats() Stats {
	stats := Stats{Engines: map[string]int{}, Containers: map[string]int{}}
	for _, state := range []engine.State{engine.Pending, engine.Healthy, engine.Unhealthy, engine.Maintenance} {
		stats.Engines[state.String()] = 0
	}
	members, statuses := s.engineStatuses()
	for i, status := range statuses {
		stats.Engines[members[i].State().String()]++
		stats.Containers["running"] += status.ContainersRunning
		stats.Containers["paused"] += status.ContainersPaused
		stats.Containers["stopped"] += status.ContainersStopped
	}
	stats.Reservations = s.cluster.Reservations()
	stats.Moved, stats.MovesFailed = s.rescheduler.Moves()
	stats.EventListeners, stats.EventsQueued = s.events.Backlog()
	return stats
}
