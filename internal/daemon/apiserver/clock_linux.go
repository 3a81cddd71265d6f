package apiserver

import (
	"time"

	"golang.org/x/sys/unix"
)

// monotonicTime returns the time of the clock that systemd uses.
func monotonicTime() (time.Duration, error) {
	var now unix.Timespec
	err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now)
	return time.Duration(now.Nano()), err
}
