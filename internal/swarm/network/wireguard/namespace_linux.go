package wireguard

import (
	"fmt"
	"runtime"

	"github.com/vishvananda/netns"
)

// inside runs do in a network namespace: sockets belong forever to the namespace of the thread
// that created them. Goroutines that do starts are not in it.
func inside(ns netns.NsHandle, do func() error) error {
	done := make(chan error)
	go func() {
		// A thread that has changed its namespace is never unlocked: it ends with this
		// goroutine, so that no other goroutine runs in the wrong namespace.
		runtime.LockOSThread()
		done <- enter(ns, do)
	}()
	return <-done
}

func enter(ns netns.NsHandle, do func() error) error {
	here, err := netns.Get()
	if err != nil {
		return fmt.Errorf("find the network namespace of this process: %w", err)
	}
	defer here.Close()
	// Entering even the current namespace takes CAP_SYS_ADMIN, which the rest does not need.
	if !here.Equal(ns) {
		if err := netns.Set(ns); err != nil {
			return fmt.Errorf("enter the network namespace: %w", err)
		}
	}
	return do()
}
