//go:build unix

package node

import (
	"os"

	"golang.org/x/sys/unix"
)

// lockFile locks a file until it is closed. It returns an error if another process has locked it.
func lockFile(file *os.File) error { return unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB) }
