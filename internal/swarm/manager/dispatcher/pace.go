package dispatcher

import (
	"context"
	"runtime"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// In each paceInterval, streams are woken until workPerProcessor is spent for each processor. If
// thousands were woken at once, users' requests would wait behind them and the nodes' reports. And a
// node that waits for its turn gets more tasks in one message, which saves work on both sides.
const (
	paceInterval = 10 * time.Millisecond
	// Work is measured in changed tasks. A message and its report cost as much as messageWork of them.
	workPerProcessor = 150
	messageWork      = 20
)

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
	var end time.Time // of the interval
	for left := 0; ; {
		select {
		case <-m.queued:
		case <-ctx.Done():
			return nil
		}
		if left <= 0 && backoff.Sleep(ctx, time.Until(end)) != nil {
			return nil
		}
		if now := time.Now(); !now.Before(end) {
			end, left = now.Add(paceInterval), workPerProcessor*runtime.GOMAXPROCS(0)
		}
		left -= m.wakeFirst(left)
	}
}

// wakeFirst wakes streams until their work has reached limit, and returns that work.
func (m *taskChanges) wakeFirst(limit int) (work int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for ; work < limit && len(m.queue) > 0; m.queue = m.queue[1:] {
		b := m.queue[0]
		work += messageWork + len(b.changed)
		b.queued = false
		b.pending.Notify()
	}
	if len(m.queue) > 0 {
		m.queued.Notify()
	}
	return work
}
