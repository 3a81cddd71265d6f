package network

import (
	"fmt"
	"os"
	"runtime"
	"syscall"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

// Enter is a helper that executes another program in the network namespace of a file.
func Enter(args []string) error {
	runtime.LockOSThread()
	ns, err := netns.GetFromPath(args[0])
	if err != nil {
		return fmt.Errorf("open the network namespace %s: %w", args[0], err)
	}
	if err := netns.Set(ns); err != nil {
		return fmt.Errorf("enter the network namespace %s: %w", args[0], err)
	}
	return syscall.Exec(args[1], args[1:], os.Environ()) // in the namespace of this thread
}

// newNamespace creates a network namespace that is removed when it is closed.
func newNamespace() (netns.NsHandle, error) {
	type made struct {
		ns  netns.NsHandle
		err error
	}
	done := make(chan made)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with this goroutine
		ns, err := netns.New()
		done <- made{ns, err}
	}()
	m := <-done
	return m.ns, m.err
}

// kernelEncrypts reports whether the kernel supports WireGuard.
func kernelEncrypts() bool {
	ns, err := newNamespace()
	if err != nil {
		return false
	}
	defer ns.Close()
	h, err := netlink.NewHandleAt(ns)
	if err != nil {
		return false
	}
	defer h.Close()
	return h.LinkAdd(&netlink.Wireguard{LinkAttrs: netlink.LinkAttrs{Name: "wg0"}}) == nil
}
