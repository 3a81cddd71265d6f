package labtest

import (
	"net"

	"golang.org/x/sys/unix"
)

// ServerOf returns the pid of the process that listens on a unix socket, in any machine. For sockets
// opened by systemd this is pid 1.
func ServerOf(socket string) (pid int, err error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return 0, err
	}
	var is *unix.Ucred
	if failed := raw.Control(func(fd uintptr) { is, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }); failed != nil {
		return 0, failed
	}
	if err != nil {
		return 0, err
	}
	return int(is.Pid), nil
}
