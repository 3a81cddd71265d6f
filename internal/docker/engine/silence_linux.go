package engine

import "golang.org/x/sys/unix"

// limitSilence ends a TCP connection when sent data has not been acknowledged for silenceTimeout.
func limitSilence(fd uintptr) error {
	return unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(silenceTimeout.Milliseconds()))
}
