//go:build unix

package spool

import (
	"os"

	"golang.org/x/sys/unix"
)

// fileSystemSpace returns the free and the total size of the file system that contains f.
func fileSystemSpace(f *os.File) (free, total int64, err error) {
	raw, err := f.SyscallConn()
	if err != nil {
		return 0, 0, err
	}
	var stat unix.Statfs_t
	asked := raw.Control(func(fd uintptr) { err = unix.Fstatfs(int(fd), &stat) })
	if asked != nil {
		err = asked
	}
	if err != nil {
		return 0, 0, os.NewSyscallError("fstatfs", err)
	}
	return int64(stat.Bavail) * int64(stat.Bsize), int64(stat.Blocks) * int64(stat.Bsize), nil // Bsize is int32 on some architectures
}
