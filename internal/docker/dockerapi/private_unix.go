//go:build unix

package dockerapi

import (
	"net"
	"syscall"
)

// listenPrivate listens on a unix socket that only its owner and group can connect to. The umask is set
// before the socket is created, so that it is never accessible to all users, not even briefly.
func listenPrivate(path string) (net.Listener, error) {
	old := syscall.Umask(0o117)
	defer syscall.Umask(old)
	return net.Listen("unix", path)
}
