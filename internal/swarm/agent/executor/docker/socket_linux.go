package docker

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// remountSocket replaces mounts of deleted sockets at path by the current socket, in the mount
// namespace of a process. The calling goroutine must end afterwards, because its thread stays in
// that namespace.
func remountSocket(pid int, path string) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	// The engine may use other process IDs. A process without such mounts is left alone.
	mounted, err := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pid))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the container has ended
	}
	if err != nil {
		return err
	}
	stale := staleMounts(string(mounted), path)
	if len(stale) == 0 {
		return nil
	}
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/mnt", pid))
	if err != nil {
		return err
	}
	defer namespace.Close()
	for i := range stale {
		fd, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err != nil {
			return fmt.Errorf("mount %s anew: %w", path, err)
		}
		defer unix.Close(fd)
		stale[i].tree = fd
	}
	runtime.LockOSThread()
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return err
	}
	if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("enter the container's mounts: %w", err)
	}
	for _, m := range stale {
		if err := m.replace(); err != nil {
			return fmt.Errorf("mount %s anew: %w", m.point, err)
		}
	}
	return nil
}

// staleMount is a mount of a deleted socket.
type staleMount struct {
	point    string
	readOnly bool
	tree     int // file descriptor of the new mount
}

// staleMounts returns the mounts of deleted sockets that were at path. mountinfo has the format
// of /proc/PID/mountinfo.
func staleMounts(mountinfo, path string) (stale []staleMount) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	for line := range strings.Lines(mountinfo) {
		// ID, parent, device, root in the file system, mount point, options ...
		fields := strings.Fields(line)
		if len(fields) < 6 {
			continue
		}
		root, removed := strings.CutSuffix(unescape.Replace(fields[3]), "//deleted")
		if removed && root != "/" && strings.HasSuffix(path, root) {
			readOnly := slices.Contains(strings.Split(fields[5], ","), "ro")
			stale = append(stale, staleMount{point: unescape.Replace(fields[4]), readOnly: readOnly})
		}
	}
	return stale
}

func (m staleMount) replace() error {
	if err := unix.Unmount(m.point, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
		return err
	}
	if err := unix.MoveMount(m.tree, "", unix.AT_FDCWD, m.point, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return err
	}
	// Otherwise mounts that the container creates there would propagate to the host.
	if err := unix.Mount("", m.point, "", unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	if !m.readOnly {
		return nil
	}
	return unix.Mount("", m.point, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "")
}
