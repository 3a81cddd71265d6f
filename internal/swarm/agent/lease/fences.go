package lease

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/panics"
)

// fenceTimeout limits one change of a fence.
const fenceTimeout = 15 * time.Second

// errInterrupted is the result of a change that has not returned, or that was asked for after the end of Run.
var errInterrupted = errors.New("the change of a fence was interrupted")

// Fences cuts tasks off from all clients. Both methods do nothing for a task that does not run. The calls for one task never
// overlap, and may block without delaying those for another.
type Fences interface {
	// Fence lets a task serve until some time, and no longer, even if this process ends.
	Fence(ctx context.Context, taskID string, until time.Time) error
	// Unfence lets a task serve without a limit.
	Unfence(ctx context.Context, taskID string) error
}

// access says for how long a task may serve. The zero value cuts it off.
type access struct {
	isFree bool
	until  time.Time
	// leases has those that the task is under, or has just left.
	leases []*skepv1.Lease
}

// isUnder reports whether the task serves the data of a lease. It may do so under a former lease for that data.
func (a access) isUnder(l *skepv1.Lease) bool {
	isWritten := func(volume string) bool { return slices.Contains(l.GetWrittenVolumes(), volume) }
	return slices.ContainsFunc(a.leases, func(own *skepv1.Lease) bool {
		return own.GetId() == l.GetId() || slices.ContainsFunc(own.GetWrittenVolumes(), isWritten)
	})
}

// change is one call of Fences.
type change struct {
	access
	done chan struct{}
	err  error // may be read once done is closed
}

// await blocks until the change has ended, and returns its result.
func (c *change) await(ctx context.Context) error {
	select {
	case <-c.done:
		return c.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// fence is the state of the fence of one task.
type fence struct {
	// latest is the last change that was asked for. It waits while it is not the active one, and a newer access then
	// replaces its own.
	latest, active *change
	// err is the result of the last change that has ended.
	err error
}

// fenceSetter changes the fence of each task in a goroutine of its own, so that a task that hangs delays no other. The changes of
// one task keep their order. It is safe for concurrent use.
type fenceSetter struct {
	fences  Fences
	ctx     context.Context // of all changes
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex // guards byTask and its values
	byTask map[string]*fence
}

func newFenceSetter(fences Fences, catcher *panics.Catcher) *fenceSetter {
	ctx, cancel := context.WithCancel(catcher.Attach(context.Background()))
	return &fenceSetter{fences: fences, ctx: ctx, cancel: cancel, byTask: map[string]*fence{}}
}

// stop cancels the changes, and blocks until they have ended. Later ones fail.
func (s *fenceSetter) stop() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.running.Wait()
}

// setAll begins to give some tasks their access, and forgets the others once their changes have ended. It skips the tasks that are
// free already.
func (s *fenceSetter) setAll(wanted map[string]access) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byTask, func(id string, f *fence) bool {
		_, isWanted := wanted[id]
		return !isWanted && f.active == nil
	})
	for _, id := range slices.Sorted(maps.Keys(wanted)) {
		f := s.byTask[id]
		isFree := f != nil && f.latest.isFree && (f.active != nil || f.err == nil)
		if !isFree || !wanted[id].isFree {
			s.enqueue(id, wanted[id])
		}
	}
}

// set returns a change that begins after the call.
func (s *fenceSetter) set(taskID string, a access) *change {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.enqueue(taskID, a)
}

// enqueue is set for a caller that holds s.mu.
func (s *fenceSetter) enqueue(taskID string, a access) *change {
	f := s.byTask[taskID]
	if f == nil {
		f = new(fence)
		s.byTask[taskID] = f
	}
	if f.active == nil || f.active == f.latest {
		f.latest = &change{done: make(chan struct{}), err: errInterrupted}
	}
	f.latest.access = a
	if f.active == nil {
		s.begin(taskID, f)
	}
	return f.latest
}

// begin makes the latest change of a fence the active one. s.mu must be held.
func (s *fenceSetter) begin(taskID string, f *fence) {
	c := f.latest
	if s.ctx.Err() != nil {
		f.err = c.err
		close(c.done)
		return
	}
	f.active = c
	s.running.Go(func() {
		defer s.finish(taskID, f)
		work := panics.Work{Name: "set the fence of a task", Object: taskID}
		c.err = panics.Contain(s.ctx, work, func(context.Context) error { return s.apply(taskID, c.access) })
	})
}

func (s *fenceSetter) apply(taskID string, a access) error {
	ctx, cancel := context.WithTimeout(s.ctx, fenceTimeout)
	defer cancel()
	if a.isFree {
		return s.fences.Unfence(ctx, taskID)
	}
	return s.fences.Fence(ctx, taskID, a.until)
}

// finish ends the active change of a fence, and begins the one that waits.
func (s *fenceSetter) finish(taskID string, f *fence) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ended := f.active
	f.active = nil
	f.err = ended.err
	close(ended.done)
	if f.latest != ended {
		s.begin(taskID, f)
	}
}

// await blocks until the latest changes of some tasks have ended, and returns the first error.
func (s *fenceSetter) await(ctx context.Context, isAwaited func(access) bool) error {
	for _, c := range s.latest(isAwaited) {
		if err := c.await(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *fenceSetter) latest(isWanted func(access) bool) (changes []*change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(s.byTask)) {
		if c := s.byTask[id].latest; isWanted(c.access) {
			changes = append(changes, c)
		}
	}
	return changes
}

// isSettled reports whether all changes have ended, and have succeeded.
func (s *fenceSetter) isSettled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.byTask {
		if f.active != nil || f.err != nil {
			return false
		}
	}
	return true
}

// failure returns the error of the last change that has ended for a task.
func (s *fenceSetter) failure(taskID string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.byTask[taskID], new(fence)).err
}
