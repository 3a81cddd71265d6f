//go:build linux

package network

import (
	"iter"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// readiness ranks the members behind a name or a virtual IP. Clients get only those of the highest rank.
type readiness uint8

const (
	unusable readiness = iota // it stops, may not start yet, or its node is down
	starting
	portsClosed // it runs, but its ports accept no connections; it may use others
	portsOpen
)

func readinessOf(m *skepv1.Member) readiness {
	switch {
	case m.GetClosed():
		return portsClosed
	case m.GetState() == skepv1.Member_READY:
		return portsOpen
	case m.GetStarting():
		return starting
	}
	return unusable
}

func bestOf(members iter.Seq[*skepv1.Member]) (best readiness) {
	for m := range members {
		best = max(best, readinessOf(m))
	}
	return best
}
