package raft

import (
	"sync"

	"github.com/skep/skep/internal/lib/wake"
)

// queue passes items from many goroutines to one, in order. It is unbounded; each user documents
// its bound.
type queue[T any] struct {
	wake wake.Signal // there may be items, or the queue was closed

	mu     sync.Mutex // guards the fields below
	items  []T
	closed bool
}

func newQueue[T any]() *queue[T] { return &queue[T]{wake: wake.New()} }

// put returns false if the queue is closed.
func (l *queue[T]) put(x ...T) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	l.items = append(l.items, x...)
	l.wake.Notify()
	return true
}

// tryPut is like put, but returns false if limit items are queued.
func (l *queue[T]) tryPut(x T, limit int) bool {
	l.mu.Lock()
	full := len(l.items) >= limit
	l.mu.Unlock()
	return !full && l.put(x)
}

// take returns all queued items, and false once the queue is closed.
func (l *queue[T]) take() (things []T, open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	things, l.items = l.items, nil
	return things, !l.closed
}

func (l *queue[T]) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	l.wake.Notify()
}
