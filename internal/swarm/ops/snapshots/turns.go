package snapshots

import (
	"context"
	"sync"

	"github.com/skep/skep/internal/lib/backoff"
)

// turn is the right to do one kind of work on this manager. Its text tells users what they wait for.
type turn string

const (
	swarmTurn turn = "the running snapshot of the swarm's state"
	testTurn  turn = "the running test"
	// upkeepTurn excludes all others, because restic locks the whole repository for it.
	upkeepTurn turn = "the upkeep of the repository"
)

func turnOf(stack string) turn { return turn("the running snapshot of " + stack) }

// turns has the work in progress. There is no queue, so the upkeep holds up nothing while it waits for a large stack. The
// zero value has no work.
type turns struct {
	mu    sync.Mutex
	taken map[turn]bool // guarded by mu
}

// tryTake takes a turn and returns "", or else returns the one that is in its way.
func (t *turns) tryTake(wanted turn) (obstacle turn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for other := range t.taken {
		if other == wanted || other == upkeepTurn || wanted == upkeepTurn {
			return other
		}
	}
	if t.taken == nil {
		t.taken = map[turn]bool{}
	}
	t.taken[wanted] = true
	return ""
}

// take blocks until it has taken a turn. If it has to wait, it calls onWait once.
func (t *turns) take(ctx context.Context, wanted turn, onWait func(obstacle turn)) error {
	obstacle := t.tryTake(wanted)
	if obstacle != "" {
		onWait(obstacle)
	}
	for ; obstacle != ""; obstacle = t.tryTake(wanted) {
		if err := backoff.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}

func (t *turns) release(done turn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.taken, done)
}
