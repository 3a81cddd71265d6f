package wake_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/skep/skep/internal/lib/wake"
)

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestBroadcast_closesOnlyEarlierChannels(t *testing.T) {
	var b wake.Broadcast
	b.Notify()
	for range 2 {
		first, second := b.Next(), b.Next()
		if isClosed(first) || isClosed(second) {
			t.Fatal("a channel is closed by an earlier Notify")
		}
		b.Notify()
		b.Notify()
		if !isClosed(first) || !isClosed(second) {
			t.Fatal("a channel is open after Notify")
		}
	}
}

func TestBroadcast_showsTheLastChangeToAllWaiters(t *testing.T) {
	synctest.Test(t, func(*testing.T) { // reports a deadlock if a notification is lost
		const last = 10_000
		var (
			b       wake.Broadcast
			state   atomic.Int64
			waiters sync.WaitGroup
		)
		for range 4 {
			waiters.Go(func() {
				for changed := b.Next(); state.Load() != last; changed = b.Next() {
					<-changed
				}
			})
		}
		for range last {
			state.Add(1)
			b.Notify()
		}
		waiters.Wait()
	})
}
