package panics

import (
	"cmp"
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// Group is like errgroup.Group. If one of its goroutines has panicked, Wait panics with that value and stack.
// The zero value is ready to use.
type Group struct {
	own   errgroup.Group
	bound *errgroup.Group // set by NewGroup, and then used instead of own
	first atomic.Pointer[caughtPanic]
}

// NewGroup is like errgroup.WithContext. A panic cancels the context too.
func NewGroup(ctx context.Context) (*Group, context.Context) {
	bound, ctx := errgroup.WithContext(ctx)
	return &Group{bound: bound}, ctx
}

func (g *Group) group() *errgroup.Group { return cmp.Or(g.bound, &g.own) }

// SetLimit limits the goroutines that run at a time.
func (g *Group) SetLimit(n int) { g.group().SetLimit(n) }

// Go calls do in a new goroutine.
func (g *Group) Go(do func() error) {
	g.group().Go(func() (err error) {
		defer func() {
			if value := recover(); value != nil {
				p := caught(value)
				g.first.CompareAndSwap(nil, p)
				err = p
			}
		}()
		return do()
	})
}

// Wait blocks until all goroutines have ended, and returns the first error.
func (g *Group) Wait() error {
	err := g.group().Wait()
	if p := g.first.Swap(nil); p != nil {
		panic(p)
	}
	return err
}

// WaitGroup is a Group for functions without a result.
type WaitGroup struct{ group Group }

// Go calls do in a new goroutine.
func (g *WaitGroup) Go(do func()) {
	g.group.Go(func() error {
		do()
		return nil
	})
}

// Wait blocks until all goroutines have ended.
func (g *WaitGroup) Wait() {
	_ = g.group.Wait() // always nil
}
