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

// isLastResort reports whether clients use a task although its node is down. best is the readiness of the best task
// of its service.
//
// The machine may only be cut off for a moment, so ending the connections to its task helps only if clients can
// connect to another one. If they can, they must not be left waiting for a machine that may be dead.
func isLastResort(m *skepv1.Member, best readiness) bool { return m.GetSilent() && best < portsClosed }
