// Package leaderstate provides a value that exists only while this manager leads.
//
// Requests that reach a new leader before it has set the value wait for it, because nodes would end
// their session after an error.
package leaderstate

import (
	"context"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/wake"
)

// waitTimeout is how long callers wait for a new leader to set the value.
const waitTimeout = 3 * time.Second

// Value holds a T while this manager leads. The zero value is ready to use and empty.
type Value[T any] struct {
	mu      sync.Mutex
	value   *T             // nil while this manager does not lead; guarded by mu
	changed wake.Broadcast // notified when value is set
}

// Set stores value, or clears it if value is nil.
func (o *Value[T]) Set(value *T) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.value = value
	if value != nil {
		o.changed.Notify()
	}
}

// Get returns the value, or nil if it is not set.
func (o *Value[T]) Get() *T {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.value
}

// Wait returns the value. If it is not set, it waits for a short time, and returns nil if it
// remains unset.
func (o *Value[T]) Wait(ctx context.Context) *T {
	value, changed := o.current()
	if value != nil {
		return value
	}
	late := time.NewTimer(waitTimeout)
	defer late.Stop()
	select {
	case <-changed:
		value, _ = o.current() // it may have been cleared again
	case <-late.C:
	case <-ctx.Done():
	}
	return value
}

// current returns the value, or a channel that is closed when it is set.
func (o *Value[T]) current() (held *T, began <-chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.value != nil {
		return o.value, nil
	}
	return nil, o.changed.Next()
}
