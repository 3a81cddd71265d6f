package dispatcher

import (
	"sync"
	"time"
)

// In an overloaded swarm heartbeats are answered late. Nodes that gave up on their managers for that would add
// handshakes and new sessions to the load. They derive their timeouts from the period, so the leader makes it longer.

const (
	// A heartbeat is late if it is overdue by lateAfter. A slow answer to the one before it has that effect too.
	lateAfter = 500 * time.Millisecond
	// The swarm is overloaded if minLate heartbeats are late within lateWindow, which is too short for one node to
	// be late twice.
	minLate    = 10
	lateWindow = minPeriod + lateAfter
	// The period is then overloadPeriod, until there was no overload for overloadHold.
	overloadPeriod = outageTimeout / missedHeartbeats
	overloadHold   = 20 * time.Second
)

// overload detects that the heartbeats of many nodes are late. The zero value is ready for use.
type overload struct {
	mu        sync.Mutex // guards the fields below
	windowEnd time.Time
	late      int // heartbeats in the window
	until     time.Time
}

func (o *overload) recordLate(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !now.Before(o.windowEnd) {
		o.windowEnd, o.late = now.Add(lateWindow), 0
	}
	if o.late++; o.late >= minLate {
		o.until = now.Add(overloadHold)
	}
}

func (o *overload) active(now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return now.Before(o.until)
}
