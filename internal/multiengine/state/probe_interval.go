package state

import "time"

const (
	// probesPerSecond bounds the health probes that a manager sends in total. With many engines,
	// each is probed less often.
	probesPerSecond  = 150
	minProbeInterval = 3 * time.Second
	// maxProbeInterval bounds the interval in large clusters. The next probe starts at most 1.25
	// intervals after the last one. Together with the three failed probes of 2 s each that it
	// takes, an engine that hangs is detected within 15 s.
	maxProbeInterval = 6500 * time.Millisecond

	// In a swarm, the heartbeats of a node end when its machine or its engine fails, and then the engine is probed
	// at once. Regular probes only find a broken path from this manager, so there are fewer.
	// Probes and full refreshes are rarer by one more factor for each nodesPerFactor nodes, up to maxFactor.
	nodesPerFactor, maxFactor = 90, 10
)

// probeInterval returns the time between probes of one engine, given the number of engines.
func probeInterval(engines int) time.Duration {
	return min(max(minProbeInterval, time.Duration(engines)*time.Second/probesPerSecond), maxProbeInterval)
}

// updateProbeIntervals adapts the intervals of probes and full refreshes to the number of engines, unless one is
// configured.
func (c *Cluster) updateProbeIntervals() {
	if c.Config.ProbeInterval != 0 {
		return
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	interval, refreshFactor := probeInterval(len(c.members)), 1
	if c.InSwarm() {
		refreshFactor = min(1+len(c.members)/nodesPerFactor, maxFactor)
		interval = minProbeInterval * time.Duration(refreshFactor)
	}
	for _, m := range c.members {
		m.SetIntervals(interval, refreshFactor)
	}
}
