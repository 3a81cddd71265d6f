package dispatcher

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/extension"
)

// When many services are created in a row, each has a task or two for a node. A message for each costs the managers
// many times more than one for all, also because they then follow each container by itself. So during such a burst,
// nodes get their additional tasks at a low rate, and all at once when it is over. Other changes never wait for it.
const (
	// burstAllowance is the default number of messages that are sent at once.
	burstAllowance = 200
	// Further ones are sent at burstRate each second, but each node gets one within burstRound.
	burstRate  = 100
	burstRound = 5 * time.Second
	// A burst is over when no task has been added for twice its longest pause so far, but at least for minGap and
	// at most for maxGap: the busier the managers are, the more slowly services are created.
	minGap, maxGap = 50 * time.Millisecond, 2 * time.Second
)

// burst has the nodes that wait for additional tasks. taskChanges.mu guards its fields, except grown.
type burst struct {
	allowance int // never changes

	held  []*nodeChanges
	last  time.Time     // when a task was added last
	pause time.Duration // the longest one between two additions
	grown wake.Signal   // held is not empty
}

// isAdditional reports whether a change gives a node a task that is to start, and that no update waits for.
// The first replica is not: with it the service is up, or shows why not.
func isAdditional(old, t *swarmv1.Task) bool {
	starts := t.GetDesiredState() == swarmv1.TaskState_RUNNING || t.GetDesiredState() == swarmv1.TaskState_COMPLETE
	return !assigned(old) && starts && t.GetSlot() != 1 && extension.NotesOf(t).Succeeds == ""
}

// hold adds a node to the burst. The caller must hold m.mu.
func (m *taskChanges) hold(b *nodeChanges, now time.Time) {
	if pause := now.Sub(m.burst.last); pause > maxGap {
		m.burst.pause = 0
	} else {
		m.burst.pause = max(m.burst.pause, pause)
	}
	m.burst.last = now
	if !b.held && !b.queued {
		b.held = true
		m.burst.held = append(m.burst.held, b)
		m.burst.grown.Notify()
	}
}

// runBurst moves the nodes of bursts to the queue until ctx is canceled.
func (m *taskChanges) runBurst(ctx context.Context) {
	for turns := rate.NewLimiter(burstRate, m.burst.allowance); ; {
		select {
		case <-m.burst.grown:
		case <-ctx.Done():
			return
		}
		for m.release(turns) {
			if backoff.Sleep(ctx, time.Second/burstRate) != nil {
				return
			}
		}
	}
}

// release moves the nodes that need not wait any longer to the queue, and reports whether others are left.
func (m *taskChanges) release(turns *rate.Limiter) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	turns.SetLimit(max(burstRate, rate.Limit(float64(len(m.nodes))/burstRound.Seconds())))
	isOver := time.Since(m.burst.last) >= min(max(minGap, 2*m.burst.pause), maxGap)
	for ; len(m.burst.held) > 0 && (isOver || turns.Allow()); m.burst.held = m.burst.held[1:] {
		b := m.burst.held[0]
		if b.held = false; len(b.changed) > 0 || b.resync { // else they were sent with other changes
			m.enqueue(b)
		}
	}
	return len(m.burst.held) > 0
}
