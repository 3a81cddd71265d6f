package wake

import "sync"

// Broadcast wakes any number of goroutines. To miss no change, a goroutine calls Next before it
// reads the state, or under the same lock:
//
//	for {
//		changed := broadcast.Next()
//		if isDone() {
//			return
//		}
//		<-changed
//	}
//
// The zero value is ready to use. Its methods never block, so callers may hold any lock.
type Broadcast struct {
	mu   sync.Mutex
	next chan struct{} // nil if Next was not called since the last Notify; guarded by mu
}

// Next returns a channel that the next call of Notify closes.
func (b *Broadcast) Next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == nil {
		b.next = make(chan struct{})
	}
	return b.next
}

// Notify closes the channel that Next has returned so far. It does not allocate.
func (b *Broadcast) Notify() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next != nil {
		close(b.next)
		b.next = nil
	}
}
