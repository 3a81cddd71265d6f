package logbroker

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/logcursor"
)

const (
	// maxQueue is the size in bytes from which on a queue blocks its node.
	maxQueue = 128 << 10
	overhead = 400 // the approximate size of an entry beyond its encoded message, in bytes
)

// queue holds the messages of one node for one reader.
type queue struct {
	entries []entry
	size    int
}

// entry is a message, and the position of its task after it.
type entry struct {
	message  *swarmv1.LogMessage // nil if only the position has changed
	size     int
	taskID   string // empty if no position has changed
	state    swarmv1.LogPosition_State
	position logcursor.Position
}

func (q *queue) empty() bool { return len(q.entries) == 0 }
func (q *queue) full() bool  { return q.size >= maxQueue }

func (q *queue) push(e entry) {
	e.size = proto.Size(e.message) + overhead
	q.entries, q.size = append(q.entries, e), q.size+e.size
}

func (q *queue) pop() entry {
	e := q.entries[0]
	q.entries[0] = entry{}
	q.entries, q.size = q.entries[1:], q.size-e.size
	return e
}

// merge takes entries from the queues of sources, the oldest first. It stops when the queue of an awaited source is
// empty, because the next line of that one may be older than all others.
func merge(sources map[string]*source, now time.Time) (merged []entry) {
	var ready []*source
	for _, from := range sources {
		if !from.queue.empty() {
			ready = append(ready, from)
		} else if from.awaited {
			return nil
		}
	}
	slices.SortFunc(ready, newestFirst)
	for len(ready) > 0 {
		from := ready[len(ready)-1]
		ready = ready[:len(ready)-1]
		merged, from.lastActive = append(merged, from.queue.pop()), now
		if !from.queue.empty() {
			i, _ := slices.BinarySearchFunc(ready, from, newestFirst)
			ready = slices.Insert(ready, i, from)
		} else if from.awaited {
			break
		}
	}
	return merged
}

// newestFirst compares sources by their next entries. One without a message counts as the oldest.
func newestFirst(a, b *source) int {
	next := func(from *source) time.Time { return from.queue.entries[0].message.GetTimestamp().AsTime() }
	return cmp.Or(next(b).Compare(next(a)), cmp.Compare(b.nodeID, a.nodeID))
}
