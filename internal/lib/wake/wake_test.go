package wake_test

import (
	"sync/atomic"
	"testing"

	"github.com/skep/skep/internal/lib/wake"
)

func pending(s wake.Signal) (n int) {
	for {
		select {
		case <-s:
			n++
		default:
			return n
		}
	}
}

func TestNotify_isKeptUntilItIsReceived(t *testing.T) {
	s := wake.New()
	if n := pending(s); n != 0 {
		t.Errorf("a new signal has %d notifications, want 0", n)
	}
	for range 2 {
		s.Notify()
		s.Notify()
		if n := pending(s); n != 1 {
			t.Errorf("got %d notifications after two calls of Notify, want 1", n)
		}
	}
}

func TestNotify_doesNotBlockWithoutASignal(t *testing.T) {
	var s wake.Signal
	s.Notify()
	if n := pending(s); n != 0 {
		t.Errorf("the zero signal has %d notifications, want 0", n)
	}
}

func TestNotify_neverLosesTheLastChange(t *testing.T) {
	const last = 10_000
	var state atomic.Int64
	s := wake.New()
	go func() {
		for range last {
			state.Add(1)
			s.Notify()
		}
	}()
	for state.Load() != last { // hangs if a notification is lost
		<-s
	}
}
