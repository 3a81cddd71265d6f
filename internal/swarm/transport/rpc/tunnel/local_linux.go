package tunnel

import (
	"net"
	"os"
	"syscall"
)

// socketPair returns two connected sockets. They have no address, so no other process can connect.
func socketPair() (_, _ *net.UnixConn, err error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	firstFile := os.NewFile(uintptr(fds[0]), "socket")
	secondFile := os.NewFile(uintptr(fds[1]), "socket")
	defer firstFile.Close() // FileConn duplicates the descriptors
	defer secondFile.Close()
	first, err := net.FileConn(firstFile)
	if err != nil {
		return nil, nil, err
	}
	second, err := net.FileConn(secondFile)
	if err != nil {
		_ = first.Close()
		return nil, nil, err
	}
	return first.(*net.UnixConn), second.(*net.UnixConn), nil
}
