// Package panics limits a bug to the piece of work in which it has panicked.
//
// [Contain] does that for all loops of a manager and a node. It logs the panic with its stack as a fault for skep doctor, and
// sets the time of the next attempt. The other functions differ only in how they make that attempt:
//
//	Loop, Retry  repeat work that has a goroutine of its own
//	Try          skips an object, for a loop that comes back to it anyway
//	Rebuild      starts a loop again without an object, if all its objects share one state
//
// [Group] and [WaitGroup] carry the panic of a short goroutine to the one that waits for it.
//
// Panics are contained only under a context with a [Catcher], which only skep daemon has. So they still crash unit tests.
// Contained code must release its locks with defer.
package panics

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/faultlog"
)

const (
	// The pause after a panic doubles from minPause to maxPause.
	minPause = 250 * time.Millisecond
	maxPause = time.Minute
	// quietTime is how long work must go without a panic until its fault ends, and its pauses begin at minPause again.
	quietTime = 3 * maxPause

	remedy = "This is a bug in skep. Other work goes on, and skep tries this again. Upgrade skep, or report the bug with the " +
		"stack from journalctl -u skep-daemon on that node."
)

// Work identifies a piece of work.
type Work struct {
	// Name is an activity, such as "schedule tasks".
	Name string
	// Object is the name or the ID of a service, a volume or the like. It is empty for a whole loop.
	Object string
}

func (w Work) String() string {
	if w.Object == "" {
		return w.Name
	}
	return w.Name + " (" + w.Object + ")"
}

// Failure is the error of work that has panicked. It must not be modified.
type Failure struct {
	Work    Work
	RetryAt time.Time

	cause  string
	at     time.Time
	pauses backoff.Backoff
}

func (f *Failure) Error() string {
	return fmt.Sprintf("a bug in skep has stopped the work %q: %s", f.Work, f.cause)
}

// Is reports whether an error is due to a panic.
func Is(err error) bool {
	_, is := errors.AsType[*Failure](err)
	return is
}

// Catcher records the panics of a process. It is safe for concurrent use. A nil Catcher contains nothing.
type Catcher struct {
	log       *slog.Logger
	intercept Interceptor

	mu       sync.Mutex        // guards failures
	failures map[Work]*Failure // the latest of each piece of work, for about quietTime
}

// Interceptor is called in place of each piece of work, so that a test can inject panics.
type Interceptor func(ctx context.Context, w Work, do func(context.Context) error) error

type (
	catcherKey     struct{}
	interceptorKey struct{}
)

// WithInterceptor returns a copy of ctx from which NewCatcher takes an interceptor.
func WithInterceptor(ctx context.Context, i Interceptor) context.Context {
	return context.WithValue(ctx, interceptorKey{}, i)
}

// NewCatcher returns a Catcher that writes to log.
func NewCatcher(ctx context.Context, log *slog.Logger) *Catcher {
	intercept, _ := ctx.Value(interceptorKey{}).(Interceptor)
	return &Catcher{log: log, intercept: intercept, failures: map[Work]*Failure{}}
}

// Attach returns a copy of ctx under which panics are contained.
func (c *Catcher) Attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, catcherKey{}, c)
}

func catcherOf(ctx context.Context) *Catcher {
	c, _ := ctx.Value(catcherKey{}).(*Catcher)
	return c
}

// Contain calls do once. It returns the error of do, or a [*Failure] if do has panicked.
func Contain(ctx context.Context, w Work, do func(context.Context) error) error {
	failure, err := contain(ctx, &w, do)
	if failure != nil {
		return failure
	}
	return err
}

// contain blames a panic on the value that w has at that moment. A Failure that do only returns is an ordinary error.
func contain(ctx context.Context, w *Work, do func(context.Context) error) (failure *Failure, err error) {
	c := catcherOf(ctx)
	if c == nil {
		return nil, do(ctx)
	}
	defer func() {
		if value := recover(); value != nil {
			failure = c.record(*w, caught(value))
		}
	}()
	if c.intercept != nil {
		return nil, c.intercept(ctx, *w, do)
	}
	return nil, do(ctx)
}

// record counts and logs a panic. Further ones before the end of its pause count as the same, so that requests cannot flood the log.
func (c *Catcher) record(w Work, p *caughtPanic) *Failure {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(c.failures, func(_ Work, f *Failure) bool { return now.Sub(f.at) > quietTime })
	f := &Failure{Work: w, cause: fmt.Sprint(p.value), at: now, pauses: backoff.Backoff{Min: minPause, Max: maxPause}}
	if last := c.failures[w]; last != nil {
		if now.Before(last.RetryAt) {
			return last
		}
		f.pauses = last.pauses
	}
	f.RetryAt = now.Add(f.pauses.Next())
	c.failures[w] = f
	c.log.Error("panic: a piece of work has failed", "work", w.String(), "cause", f.cause,
		faultlog.Recurring("bug in "+w.String(), remedy, quietTime), faultlog.Stack(p.stack))
	return f
}

// paused returns the last failure of some work if its pause has not ended, or else nil.
func (c *Catcher) paused(w Work) *Failure {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.failures[w]; f != nil && time.Now().Before(f.RetryAt) {
		return f
	}
	return nil
}

// caughtPanic is the value of a panic, with the stack of the goroutine in which it began.
type caughtPanic struct {
	value any
	stack []byte
}

// caught must be called by the deferred function that has recovered value.
func caught(value any) *caughtPanic {
	if p, isCarried := value.(*caughtPanic); isCarried {
		return p
	}
	return &caughtPanic{value, debug.Stack()}
}

func (p *caughtPanic) Error() string { return fmt.Sprintf("%v\n\n%s", p.value, p.stack) }

// Fatal makes a panic end the process, whatever the callers do to contain it. It must be deferred. It is for Raft and the
// store: after a bug there, no work can trust the state.
func Fatal() {
	value := recover()
	if value == nil {
		return
	}
	p := caught(value)
	go func() { panic(p) }() // nothing can recover in a new goroutine
	select {}
}
