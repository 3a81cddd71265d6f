package reported

import (
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// bytesPerSecond is how fast one node may make the Raft log grow in the long run. It allows 64 small
	// writes in a second, several times what an engine causes that starts containers without a pause.
	bytesPerSecond = 256 << 10
	// burst is how many bytes a node may write at once: enough to start thousands of containers.
	burst = 64 << 20
	// minWrite is the least that a write counts, since each one also costs a commit.
	minWrite = 4 << 10
	// minPrune is the least number of nodes at which a Limiter looks for entries to remove.
	minPrune = 1024
)

var errTooFast = status.Error(codes.ResourceExhausted,
	"this node reports changes faster than the managers store them for one node: try again in a minute")

// Limiter limits the rate of the writes that nodes can cause as often as they like. It is a token
// bucket for each node. The zero value is ready for use.
type Limiter struct {
	mu      sync.Mutex           // guards the fields below
	fullAt  map[string]time.Time // when the bucket is full again, by node ID
	pruneAt int                  // the size of fullAt at which full buckets are removed
}

// Allow counts a write of size bytes, or returns a gRPC error if the node has exceeded its rate.
func (l *Limiter) Allow(nodeID string, size int, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	fullAt := l.fullAt[nodeID]
	if fullAt.Before(now) {
		fullAt = now
	}
	fullAt = fullAt.Add(refillTime(max(size, minWrite)))
	if fullAt.Sub(now) > refillTime(burst) {
		return errTooFast
	}
	if l.fullAt == nil {
		l.fullAt = map[string]time.Time{}
	}
	if len(l.fullAt) >= l.pruneAt {
		maps.DeleteFunc(l.fullAt, func(_ string, at time.Time) bool { return at.Before(now) })
		l.pruneAt = max(minPrune, 2*len(l.fullAt))
	}
	l.fullAt[nodeID] = fullAt
	return nil
}

func refillTime(bytes int) time.Duration { return time.Duration(bytes) * time.Second / bytesPerSecond }
