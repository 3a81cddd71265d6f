//go:build unix

package ingress

import (
	"math"

	"golang.org/x/sys/unix"
)

func readSocket(fd uintptr, buf []byte) (int, error) { return unix.Read(int(fd), buf) }

// fileLimit returns how many files the process may open.
func fileLimit() uint64 {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxUint64
	}
	return limit.Cur
}
