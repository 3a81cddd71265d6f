package driver

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// openNamespace opens the network namespace that is mounted on a file, and creates it if it is
// missing. It exists as long as the file, across restarts of skep.
func openNamespace(path string) (netns.NsHandle, error) {
	if isNamespace(path) {
		return netns.GetFromPath(path)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return netns.None(), err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDONLY, 0o400)
	if err != nil {
		return netns.None(), err
	}
	f.Close()
	made := make(chan error, 1)
	go func() { made <- makeNamespace(path) }()
	if err := <-made; err != nil {
		return netns.None(), err
	}
	return netns.GetFromPath(path)
}

func isNamespace(path string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && fs.Type == unix.NSFS_MAGIC
}

// makeNamespace must run on a thread of its own, and restores the thread's namespace.
func makeNamespace(path string) error {
	runtime.LockOSThread()
	before, err := netns.Get()
	if err != nil {
		return err
	}
	defer before.Close()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("make a network namespace: %w", err)
	}
	err = errors.Join(
		// Links need no addresses here, and would announce them to all containers. But IPv6
		// stays enabled: without it the kernel rejects IPv6 neighbor entries for a tunnel.
		ignoreMissing(os.WriteFile("/proc/sys/net/ipv6/conf/default/disable_ipv6", []byte("0"), 0)),
		ignoreMissing(os.WriteFile("/proc/sys/net/ipv6/conf/default/addr_gen_mode", []byte("1"), 0)),
		ignoreMissing(os.WriteFile("/proc/sys/net/ipv6/conf/default/accept_ra", []byte("0"), 0)),
		unix.Mount("/proc/thread-self/ns/net", path, "", unix.MS_BIND, ""),
	)
	if back := netns.Set(before); back != nil {
		return errors.Join(err, back) // the thread stays locked, and ends with its goroutine
	}
	runtime.UnlockOSThread()
	return err
}

func ignoreMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
