// Package coalesce lets concurrent callers share the result of a read. Unlike with singleflight, a caller never
// gets the result of a read that began before its call, nor the error of another caller.
package coalesce

import (
	"context"
	"sync"
)

// Group runs one read at a time for each key. The zero value is ready for use.
type Group[V any] struct {
	mu    sync.Mutex
	lines map[string]*line[V] // guarded by mu
}

// line has the callers of one key.
type line[V any] struct {
	callers int    // guarded by the group's mutex
	begun   uint64 // the number of reads so far; also guarded by it

	turn     chan struct{} // is full during a caller's turn, and guards the fields below
	answered uint64        // the number of the read that has returned value
	value    V
}

// Do returns the result of read, or that of another caller's read for this key. The result must not be modified.
func (g *Group[V]) Do(ctx context.Context, key string, read func(context.Context) (V, error)) (V, error) {
	l, earlier := g.join(key)
	defer g.leave(key, l)
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		var none V
		return none, ctx.Err()
	}
	if l.answered > earlier {
		return l.value, nil
	}
	g.mu.Lock()
	l.begun++
	number := l.begun
	g.mu.Unlock()
	value, err := read(ctx)
	if err == nil {
		l.answered, l.value = number, value
	}
	return value, err
}

// join returns the line of a key, and the number of its reads that have begun.
func (g *Group[V]) join(key string) (l *line[V], begun uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.lines == nil {
		g.lines = map[string]*line[V]{}
	}
	if l = g.lines[key]; l == nil {
		l = &line[V]{turn: make(chan struct{}, 1)}
		g.lines[key] = l
	}
	l.callers++
	return l, l.begun
}

func (g *Group[V]) leave(key string, l *line[V]) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if l.callers--; l.callers == 0 {
		delete(g.lines, key)
	}
}
