package btrfs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"
)

// These numbers, and the layouts of the requests, are the kernel's interface in linux/btrfs.h.
const (
	ioctlSnapshot = 0x50009417 // BTRFS_IOC_SNAP_CREATE_V2
	ioctlDestroy  = 0x5000940f // BTRFS_IOC_SNAP_DESTROY
	ioctlSearch   = 0xc0709411 // BTRFS_IOC_TREE_SEARCH_V2
)

// RootInode is the inode number of the top directory of every subvolume.
const RootInode = 256

// SubvolumeOf returns the top directory of the subvolume that has a path, or the reason why the path can have no
// snapshot. The path has no symbolic links, and mountPoint is that of its mount.
func SubvolumeOf(path, mountPoint string) (string, error) {
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) != nil || uint32(fs.Type) != unix.BTRFS_SUPER_MAGIC {
		return "", errors.New("it is not on Btrfs")
	}
	for ; ; path = filepath.Dir(path) {
		var st unix.Stat_t
		if err := unix.Lstat(path, &st); err != nil {
			return "", err
		}
		if st.Ino == RootInode {
			// In a user namespace, the kernel takes snapshots, but neither searches nor removes them.
			return path, ioctlAt(path, ioctlSearch, newSearch(RootInode))
		}
		if path == mountPoint {
			return "", fmt.Errorf("only a part of its subvolume is mounted at %s", mountPoint)
		}
	}
}

// Snapshot creates a snapshot of a subvolume, at a new path on the same file system. Subvolumes inside of it are empty
// directories in the snapshot.
//
// The snapshot is writable, so that programs can remove it like any directory. It may be in the directory of a volume, which the
// engine must be able to remove. A later change of that flag would cost a commit, for which each fsync of a database waits.
func Snapshot(subvolume, path string) error {
	source, err := os.Open(subvolume)
	if err != nil {
		return err
	}
	defer source.Close()
	request := struct {
		source uint64
		_      [6]uint64
		name   [4040]byte
	}{source: uint64(source.Fd())}
	copy(request.name[:], filepath.Base(path))
	err = ioctlAt(filepath.Dir(path), ioctlSnapshot, &request)
	if errors.Is(err, unix.ETXTBSY) {
		return fmt.Errorf("the subvolume %s has a swap file", subvolume)
	}
	return err
}

// Remove removes a snapshot in one step. The kernel frees its space later.
func Remove(snapshot string) error {
	var request struct {
		_    uint64
		name [4088]byte
	}
	copy(request.name[:], filepath.Base(snapshot))
	return ioctlAt(filepath.Dir(snapshot), ioctlDestroy, &request)
}

func ioctlAt[T any](path string, code uintptr, request *T) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return ioctl(int(dir.Fd()), code, request)
}

func ioctl[T any](fd int, code uintptr, request *T) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), code, uintptr(unsafe.Pointer(request))); errno != 0 {
		return fmt.Errorf("a request to Btrfs has failed: %w", errno)
	}
	return nil
}
