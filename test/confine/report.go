//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// request is the kernel's struct seccomp_notif.
type request struct {
	id        uint64
	pid       uint32
	_         uint32 // flags
	call      uint32
	_         uint32 // architecture
	_         uint64 // instruction pointer
	arguments [6]uint64
}

// response is the kernel's struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     int64 // return value
	errno int32 // negative
	_     uint32
}

// report prints each refused call and lets it fail, until all processes under the filter have ended.
// labtest.CheckLog looks for its text.
func report(listener int, names map[uint32]string) error {
	for {
		waiting := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		_, err := unix.Poll(waiting, -1)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || waiting[0].Revents&unix.POLLHUP != 0 {
			return err
		}
		var refused request
		if ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&refused)) != 0 {
			continue // a signal has interrupted the call
		}
		caller, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", refused.pid)) // only for the message
		fmt.Fprintf(os.Stderr, "the unit refuses a system call of %s: %s(%#x, ...), number %d\n",
			strings.TrimSpace(string(caller)), names[refused.call], refused.arguments[0], refused.call)
		answer := response{id: refused.id, errno: -int32(unix.EPERM)}
		if refused.call == unix.SYS_SOCKET {
			answer.errno = -int32(unix.EAFNOSUPPORT)
		}
		_ = ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&answer)) // fails if the caller has ended
	}
}

func ioctl(fd int, operation uintptr, argument unsafe.Pointer) unix.Errno {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), operation, uintptr(argument))
	return errno
}
