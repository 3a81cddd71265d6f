package wake

import (
	"context"
	"sync"
)

// Counter counts operations in progress. Unlike with a sync.WaitGroup, operations may begin during
// Wait, and Wait can be canceled. The zero value is ready to use.
type Counter struct {
	mu   sync.Mutex
	n    int       // guarded by mu
	idle Broadcast // notified when n becomes 0
}

// Add records the beginning of an operation.
func (c *Counter) Add() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n++
}

// Done records the end of an operation.
func (c *Counter) Done() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n--
	if c.n == 0 {
		c.idle.Notify()
	}
}

// Wait blocks until no operation is in progress, and reports whether that was before ctx was done.
func (c *Counter) Wait(ctx context.Context) bool {
	c.mu.Lock()
	n, idle := c.n, c.idle.Next()
	c.mu.Unlock()
	if n == 0 {
		return true
	}
	select {
	case <-idle:
		return true
	case <-ctx.Done():
		return false
	}
}
