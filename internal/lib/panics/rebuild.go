package panics

import (
	"context"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// Rebuild is Retry for a loop that keeps one state for all its objects, and builds that anew each time it starts. A panic may
// leave that state half changed, so the loop cannot just go on with the next object.
//
// The loop marks its work on each object with the [Cursor] of its context. After a panic there, Rebuild starts the loop again
// at once, and the cursor skips that object. At the end of the object's pause, Rebuild cancels the loop and starts it again.
func Rebuild(ctx context.Context, name string, run func(context.Context) error) error {
	catcher := catcherOf(ctx)
	if catcher == nil {
		return run(ctx)
	}
	cursor := &Cursor{intercept: catcher.intercept, skipped: map[string]time.Time{}}
	ctx = context.WithValue(ctx, cursorKey{}, cursor)
	for ctx.Err() == nil {
		cursor.work = Work{Name: name}
		attempt, cancel := cursor.untilNextRetry(ctx)
		failure, err := contain(attempt, &cursor.work, run)
		isCanceled := attempt.Err() != nil
		cancel()
		switch {
		case failure == nil && !isCanceled:
			return err
		case failure == nil:
		case failure.Work.Object != "":
			cursor.skipped[failure.Work.Object] = failure.RetryAt
		default:
			_ = backoff.Sleep(ctx, time.Until(failure.RetryAt)) // the loop checks ctx
		}
	}
	return nil
}

// Cursor tracks the object that a loop of Rebuild works on. Only the goroutine of that loop may use it. A nil Cursor skips nothing.
type Cursor struct {
	work      Work
	skipped   map[string]time.Time // the end of the pause, by object
	intercept Interceptor
}

type cursorKey struct{}

// CursorOf returns the cursor of the loop that has got ctx from Rebuild, or nil.
func CursorOf(ctx context.Context) *Cursor {
	c, _ := ctx.Value(cursorKey{}).(*Cursor)
	return c
}

// Visit calls do as the work on an object. It does nothing if that object is skipped.
func (c *Cursor) Visit(object string, do func()) {
	if c == nil {
		do()
		return
	}
	if _, isSkipped := c.skipped[object]; isSkipped {
		return
	}
	outer := c.work.Object
	c.work.Object = object
	if c.intercept != nil {
		_ = c.intercept(context.Background(), c.work, func(context.Context) error { return nil }) // it can only panic
	}
	do()
	c.work.Object = outer // not deferred: after a panic, it names the object to blame
}

// untilNextRetry stops skipping the objects whose pause has ended. It returns a copy of ctx that is canceled when the next one does.
func (c *Cursor) untilNextRetry(ctx context.Context) (_ context.Context, cancel func()) {
	var next time.Time
	for object, retryAt := range c.skipped {
		switch {
		case !retryAt.After(time.Now()):
			delete(c.skipped, object)
		case next.IsZero() || retryAt.Before(next):
			next = retryAt
		}
	}
	if next.IsZero() {
		return context.WithCancel(ctx)
	}
	return context.WithDeadline(ctx, next)
}
