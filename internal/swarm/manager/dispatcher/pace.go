package dispatcher

import (
	"context"
	"runtime"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/pace"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// messageWork is what a message and its report cost, in the unit of the pace: a changed task.
const messageWork = 20

// newPace returns the pace at which streams are woken. If thousands were woken at once, users' requests would wait
// behind them and the nodes' reports. And a node that waits for its turn gets more tasks in one message, which
// saves work on both sides.
func newPace() *pace.Limiter {
	return pace.New(pace.Config{Min: leastPace(0), Start: 50_000, Max: mostPace(0), Tolerance: 2 * time.Millisecond})
}

// leastPace returns the pace of a leader that is short of processor time. Up to 7,500 nodes, it allows each one a
// message in about five seconds.
func leastPace(nodes int) float64 { return float64(4 * min(max(nodes, 1000), 7500)) }

// longQueue is the number of waiting nodes from which the leader is in a burst.
const longQueue = 300

// mostPace returns the highest pace while this many nodes wait. In a burst, it leaves processor time for users'
// requests. Short queues are those of updates, in which each step waits for the one before.
func mostPace(waiting int) float64 {
	const most = 400_000
	if waiting < longQueue {
		return most
	}
	return min(float64(15_000*runtime.GOMAXPROCS(0)), most)
}

// priority selects one of the queues of nodes.
type priority int

const (
	// high is for the first replica of a service: with it the service is up, or shows why not.
	high priority = iota
	normal
	priorities
)

func priorityOf(e store.Event, t *swarmv1.Task) priority {
	if old, _ := e.Old.(*swarmv1.Task); t.GetSlot() == 1 && e.Action != store.Remove && !assigned(old) {
		return high
	}
	return normal
}

// enqueue adds a node to a queue, unless it is there. The caller must hold m.mu.
func (m *taskChanges) enqueue(b *nodeChanges, p priority) {
	if !b.queued[p] {
		b.queued[p] = true
		m.queues[p] = append(m.queues[p], b)
		m.queued.Notify()
	}
}

// run wakes the streams of queued nodes until ctx is canceled.
func (m *taskChanges) run(ctx context.Context) error {
	for limiter := newPace(); ; {
		select {
		case <-m.queued:
		case <-ctx.Done():
			return nil
		}
		for {
			work := m.wakeFirst()
			if work == 0 {
				break
			}
			nodes, waiting := m.count()
			limiter.SetRange(leastPace(nodes), mostPace(waiting))
			if limiter.Wait(ctx, work) != nil {
				return nil
			}
		}
	}
}

// count returns the number of nodes with a stream, and of those that wait for their turn.
func (m *taskChanges) count() (nodes, waiting int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.nodes), len(m.queues[normal])
}

// wakeFirst wakes the stream that is next, and returns its work; 0 if there is none.
func (m *taskChanges) wakeFirst() (work int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for p, queue := range m.queues {
		if len(queue) > 0 {
			b := queue[0]
			m.queues[p], b.queued[p] = queue[1:], false
			b.pending.Notify()
			return messageWork + len(b.changed)
		}
	}
	return 0
}
