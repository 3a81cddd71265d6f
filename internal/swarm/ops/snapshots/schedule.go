package snapshots

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// scheduleInterval is the time between two looks at the schedule.
const scheduleInterval = 5 * time.Second

// Run does the work that is due while this manager leads, until ctx is done.
//
// The end of a term cancels the work: restic removes its lock, and the nodes thaw their containers. Canceled work is not
// recorded as an attempt. So it raises no fault, and stays due for the next leader.
func (c *Controller) Run(ctx context.Context) {
	for backoff.Sleep(ctx, scheduleInterval) == nil {
		if term, leads := c.Node.Term(); leads {
			c.lead(ctx, term)
		}
	}
}

// schedule is the state of one term.
type schedule struct {
	*Controller
	jobs sync.WaitGroup

	mu sync.Mutex // guards the fields below
	// No job starts before pausedUntil. The pause grows while results cannot be stored, as on a full disk.
	pause       backoff.Backoff
	pausedUntil time.Time
}

// lead returns when ctx or term is done, and all jobs have ended.
func (c *Controller) lead(ctx, term context.Context) {
	s := &schedule{Controller: c, pause: backoff.Backoff{Min: scheduleInterval, Max: snapshot.RetryPause}}
	defer s.jobs.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stopWatching := context.AfterFunc(term, cancel)
	defer stopWatching()

	s.jobs.Go(func() { panics.Loop(ctx, "remove ended tests", c.removeEndedTests) })
	// In the first interval, the former leader's restic removes its lock.
	for backoff.Sleep(ctx, scheduleInterval) == nil {
		if !s.isPaused() {
			s.startDue(ctx)
		}
	}
}

func (s *schedule) isPaused() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(s.pausedUntil)
}

// startDue starts the work that is due and can get its turn. The snapshots come first, and share one list of the repository.
// The upkeep and the tests follow them, unless the upkeep has waited for longer.
func (s *schedule) startDue(ctx context.Context) {
	replica := s.Node.Store()
	if replica == nil {
		return
	}
	o := stackdata.SnapshotOverview(replica.View())
	now := time.Now()
	isDue := func(status snapshot.Status) bool { return !status.Due.IsZero() && !status.Due.After(now) }
	var saves, tests []step
	upkeepGoesFirst := isDue(o.Upkeep)
	addSave := func(status snapshot.Status, save step) {
		if isDue(status) {
			saves = append(saves, save)
			upkeepGoesFirst = upkeepGoesFirst && o.Upkeep.Due.Before(status.Due)
		}
	}
	for _, stack := range slices.Sorted(maps.Keys(o.Stacks)) {
		addSave(o.Stacks[stack], saveStep(stack))
		if isDue(o.Tests[stack]) && !isDue(o.Stacks[stack]) {
			tests = append(tests, testStep(stack))
		}
	}
	addSave(o.Swarm, swarmStep())
	if upkeepGoesFirst {
		s.start(ctx, []step{upkeepStep()})
	}
	s.start(ctx, saves)
	s.start(ctx, tests) // only the first gets the turn
}

// start starts a job with those steps that get their turn now.
func (s *schedule) start(ctx context.Context, steps []step) {
	steps = slices.DeleteFunc(steps, func(next step) bool { return s.turns.tryTake(next.turn) != "" })
	if len(steps) == 0 {
		return
	}
	s.jobs.Go(func() {
		j := &job{Controller: s.Controller, isScheduled: true, emit: s.log}
		err := errNotRecorded // after a panic outside of the steps
		panics.Run(ctx, "start work on snapshots", "", func(ctx context.Context) { err = j.write(ctx, steps) })
		s.noteResult(ctx, err)
	})
}

func (s *schedule) noteResult(ctx context.Context, err error) {
	if err != nil && ctx.Err() != nil {
		s.Logger.Info("the scheduled work on snapshots was canceled; the next leader repeats it")
	} else if err != nil {
		s.Logger.Warn("the schedule of snapshots was not met", "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if errors.Is(err, errNotRecorded) {
		s.pausedUntil = time.Now().Add(s.pause.Next())
	} else {
		s.pause.Reset()
	}
}

func (c *Controller) log(e snapshot.Event) {
	if e.Bytes == 0 {
		c.Logger.Info(e.Text)
	}
}
