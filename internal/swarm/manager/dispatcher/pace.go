package dispatcher

import (
	"context"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/pace"
)

// messageWork is what a message and its report cost, in the unit of the pace: a changed task.
const messageWork = 20

// newPace returns the pace at which streams are woken. If thousands were woken at once, users' requests would wait
// behind them and the nodes' reports. And a node that waits for its turn gets more tasks in one message, which
// saves work on both sides.
func newPace() *pace.Limiter {
	return pace.New(pace.Config{Min: 30_000, Start: 100_000, Max: 400_000, Tolerance: 5 * time.Millisecond})
}

// enqueue adds a node to the queue, unless it is there. The caller must hold m.mu.
func (m *taskChanges) enqueue(b *nodeChanges) {
	if !b.queued {
		b.queued = true
		m.queue = append(m.queue, b)
		m.queued.Notify()
	}
}

// run wakes the streams of queued nodes until ctx is canceled.
func (m *taskChanges) run(ctx context.Context) error {
	var bursts sync.WaitGroup
	defer bursts.Wait()
	bursts.Go(func() { m.runBurst(ctx) })
	for limiter := newPace(); ; {
		select {
		case <-m.queued:
		case <-ctx.Done():
			return nil
		}
		for work := m.wakeFirst(); work > 0; work = m.wakeFirst() {
			if limiter.Wait(ctx, work) != nil {
				return nil
			}
		}
	}
}

// wakeFirst wakes the first stream in the queue, and returns its work; 0 if there is none.
func (m *taskChanges) wakeFirst() (work int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.queue) == 0 {
		return 0
	}
	b := m.queue[0]
	m.queue, b.queued = m.queue[1:], false
	b.pending.Notify()
	return messageWork + len(b.changed)
}
