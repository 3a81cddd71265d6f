//go:build linux || darwin

package diskspace

import (
	"os"

	"golang.org/x/sys/unix"
)

// Free returns the available bytes of the file system of dir, as df shows them: without those reserved for root.
func Free(dir string) (int64, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return 0, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return int64(stat.Bavail) * int64(stat.Bsize), nil
}
