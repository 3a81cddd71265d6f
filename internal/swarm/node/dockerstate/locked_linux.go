package dockerstate

import (
	"os"

	"golang.org/x/sys/unix"
)

// locked reports whether a process has locked a file, as Docker's managers do with the log that they
// write. It does not lock the file itself.
func locked(path string) (bool, error) {
	file, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer file.Close()
	lock := unix.Flock_t{Type: unix.F_RDLCK}
	if err := unix.FcntlFlock(file.Fd(), unix.F_OFD_GETLK, &lock); err != nil {
		return false, err
	}
	return lock.Type != unix.F_UNLCK, nil
}
