package dispatcher

import (
	"math/rand/v2"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const (
	minPeriod = time.Second
	// maxPeriod lets the leader notice a lost node within ten seconds.
	maxPeriod = 3 * time.Second
	// perNode limits the leader to 400 heartbeats a second, until the period reaches maxPeriod.
	perNode = time.Second / 400
	// minUserPeriod is the shortest heartbeat period that a user can configure.
	minUserPeriod = 100 * time.Millisecond

	// A single silent node is down after missedHeartbeats periods. While many nodes are silent at
	// once, or this manager itself is late, nodes are down only after outageTimeout, which is the
	// protocol's timeout for every node: see sessionTracker.expire.
	missedHeartbeats = 3
	outageTimeout    = 15 * time.Second
	// restartTimeout is for nodes that restart skep, for example to upgrade it.
	restartTimeout = 10 * time.Second
	// minExpireInterval is the least time between two calls of expire, each of which may scan all
	// nodes.
	minExpireInterval = 50 * time.Millisecond
	// missedAtTakeover is how many periods a new leader waits for nodes that had a session: they
	// have to notice the loss of the old leader and find the new one. It counts periods of at least
	// minPeriod, because a shorter period doesn't make that faster.
	missedAtTakeover = 6
	// A manager that becomes leader within restartWindow of its own start has probably been
	// restarted together with the others. Nodes have been without managers for long then, and retry
	// rarely: engines back off for up to 8 seconds. So restartGrace applies.
	restartWindow = 5 * time.Second
	restartGrace  = 12 * time.Second
	// joinTimeout is for nodes that have a certificate and have never connected.
	joinTimeout = time.Minute
)

// period returns the time between two heartbeats of a node: the configured one, else one that grows
// with the number of nodes and with an overload.
func period(c *swarmv1.Cluster, nodes int, overloaded bool) time.Duration {
	if set := c.GetSpec().GetDispatcher().GetHeartbeatPeriod().AsDuration(); set > 0 {
		return max(set, minUserPeriod)
	}
	if overloaded {
		return overloadPeriod
	}
	return min(max(time.Duration(nodes)*perNode, minPeriod), maxPeriod)
}

// previousPeriod remembers how long nodes may still use a longer period after it was made shorter:
// each node learns the new one with its next heartbeat.
type previousPeriod struct {
	mu      sync.Mutex    // guards the fields below
	current time.Duration // the configured period; 0 if unknown
	until   time.Time
}

func (f *previousPeriod) record(at time.Time, period time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if period < f.current {
		f.until = later(f.until, at.Add(f.current))
	}
	f.current = period
}

// recordAnswer records the period that a node receives, which is longer than the configured one in an overload.
func (f *previousPeriod) recordAnswer(at time.Time, period time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if period == overloadPeriod && period > f.current {
		f.until = later(f.until, at.Add(2*period)) // a node notices the loss of its manager within two periods
	}
}

// remaining returns how long nodes may still use the longer period.
func (f *previousPeriod) remaining(at time.Time) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return max(f.until.Sub(at), 0)
}

// jitter varies a period by up to 5 %, so that nodes which connected together don't send their
// heartbeats together forever.
func jitter(period time.Duration) time.Duration {
	return period - period/20 + rand.N(period/10)
}
