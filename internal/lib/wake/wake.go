// Package wake provides signals with which one goroutine notifies others that there is
// something to do. A signal carries no data: what there is to do is kept elsewhere,
// under a lock, and is changed before the signal is sent.
package wake

// Signal wakes the goroutine that receives from it:
//
//	for {
//		select {
//		case <-signal:
//			work()
//		case <-ctx.Done():
//			return
//		}
//	}
//
// It holds one notification, which stands for all that were sent since the last receive:
// none is lost, and a burst of them costs one round of work. Notify on a nil Signal does nothing.
type Signal chan struct{}

// New returns a Signal without a notification.
func New() Signal { return make(Signal, 1) }

// Notify wakes the receiver, now or when it receives next. It never blocks.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default: // the receiver has not seen the last notification yet
	}
}
