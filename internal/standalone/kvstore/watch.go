package kvstore

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/wake"
)

// maxRetryDelay bounds the delay between attempts to reach a failing store, so that its recovery is
// noticed soon.
const maxRetryDelay = time.Second

// RunWatch implements Store.Watch. It calls follow in a goroutine; follow sends lists, which never
// blocks, until it fails. RunWatch then sends the error and calls follow again, after retry or one
// second, whichever is shorter, or at once if it returned nil. The latest list and the latest error
// are kept until they are read. An error that follows another one within retry is dropped, so that a
// store that is down is reported once and not for each attempt.
//
// follow must return when its context is done. The channel is closed after that.
func RunWatch(ctx context.Context, retry time.Duration, follow func(ctx context.Context, send func([]Pair)) error) <-chan Snapshot {
	f := &watcher{retry: retry, changed: wake.New()}
	out := make(chan Snapshot)
	go func() {
		defer close(out)
		ctx, cancel := context.WithCancel(ctx)
		var watching sync.WaitGroup
		defer watching.Wait()
		defer cancel()
		watching.Go(func() { f.run(ctx, follow) })
		f.deliver(ctx, out)
	}()
	return out
}

type watcher struct {
	retry   time.Duration
	changed wake.Signal // pending may have changed

	mu        sync.Mutex // guards what follows
	pending   []numbered // at most one list and one error, in order of arrival
	number    uint64
	lastError time.Time // time of the last error that was not dropped; zero after a list
}

// numbered identifies a snapshot, to detect that it was replaced.
type numbered struct {
	number uint64
	Snapshot
}

func (f *watcher) run(ctx context.Context, follow func(ctx context.Context, send func([]Pair)) error) {
	send := func(pairs []Pair) { f.put(Snapshot{Pairs: pairs}) }
	for ctx.Err() == nil {
		if err := follow(ctx, send); err != nil && ctx.Err() == nil {
			f.put(Snapshot{Err: err})
			_ = backoff.Sleep(ctx, min(f.retry, maxRetryDelay))
		}
	}
}

func (f *watcher) put(s Snapshot) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s.Err == nil {
		f.lastError = time.Time{}
	} else if now := time.Now(); f.lastError.IsZero() || now.Sub(f.lastError) >= f.retry {
		f.lastError = now
	} else {
		return
	}
	f.pending = slices.DeleteFunc(f.pending, func(w numbered) bool { return (w.Err == nil) == (s.Err == nil) })
	f.number++
	f.pending = append(f.pending, numbered{f.number, s})
	f.changed.Notify()
}

func (f *watcher) first() (numbered, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.pending) == 0 {
		return numbered{}, false
	}
	return f.pending[0], true
}

func (f *watcher) markRead(n uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending = slices.DeleteFunc(f.pending, func(w numbered) bool { return w.number == n })
}

func (f *watcher) deliver(ctx context.Context, out chan<- Snapshot) {
	for {
		next, any := f.first()
		to := out
		if !any {
			to = nil
		}
		select {
		case <-ctx.Done():
			return
		case <-f.changed:
		case to <- next.Snapshot:
			f.markRead(next.number)
		}
	}
}
