//go:build linux

package lab

import (
	"errors"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDropNetns_worksAfterTheFirstUseOfIPNetns(t *testing.T) {
	root := t.TempDir()
	if err := unix.Mount("tmpfs", root, "tmpfs", 0, ""); err != nil {
		t.Skipf("cannot mount here: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(root, unix.MNT_DETACH) })
	if err := unix.Mount("", root, "", unix.MS_PRIVATE, ""); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(root, "netns")
	path := filepath.Join(dir, "n1")
	if err := ensureNetns(path, "mark"); err != nil {
		t.Fatal(err)
	}
	// "ip netns add" mounts the directory over itself unless it is a mount point.
	err := unix.Mount("", dir, "", unix.MS_SHARED|unix.MS_REC, "")
	if errors.Is(err, unix.EINVAL) {
		err = unix.Mount(dir, dir, "", unix.MS_BIND|unix.MS_REC, "")
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := dropNetns(path); err != nil {
		t.Fatal(err)
	}
}
