package engine

import (
	"context"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/wake"
)

// Listeners counts the clients that listen to the events of a swarm. The zero value is ready to use.
type Listeners struct {
	began wake.Broadcast

	mu    sync.Mutex // guards the fields below
	count int
	since time.Time
	ended context.Context // is done when count is zero again
	end   context.CancelFunc
}

// Add makes all engines report the events of tasks from now on, until remove is called.
func (l *Listeners) Add() (remove func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.count++; l.count == 1 {
		l.since = time.Now()
		l.ended, l.end = context.WithCancel(context.Background())
		l.began.Notify()
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.count--; l.count == 0 {
			l.end()
		}
	}
}

// during calls follow for each period with listeners, until ctx is done. follow must block until its context ends.
func (l *Listeners) during(ctx context.Context, follow func(ctx context.Context, since time.Time)) {
	for ctx.Err() == nil {
		l.mu.Lock()
		began, count, since, ended := l.began.Next(), l.count, l.since, l.ended
		l.mu.Unlock()
		if count > 0 {
			period, cancel := context.WithCancel(ctx)
			stop := context.AfterFunc(ended, cancel)
			follow(period, since)
			stop()
			cancel()
		}
		select {
		case <-began:
		case <-ctx.Done():
		}
	}
}

// followTasks reads a second stream with all events while clients listen. The log drops those that both streams have.
func (e *Engine) followTasks(ctx context.Context, log *eventLog) {
	e.cfg.Listeners.during(ctx, func(ctx context.Context, since time.Time) {
		earliest, _ := e.Identity().ClockAt(since)
		s := &eventStream{log: log, start: earliest, withTasks: true}
		body, _ := e.openEvents(ctx, s) // followEvents tries again
		e.followEvents(ctx, s, body, func(context.Context) error { return nil })
	})
}
