package ingress

import "golang.org/x/sys/unix"

// setOptions binds the socket to its device, and lets it listen on an address that this machine may get later.
func (s socket) setOptions(fd uintptr) error {
	if s.device != "" {
		if err := unix.BindToDevice(int(fd), s.device); err != nil {
			return err
		}
	}
	return unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_FREEBIND, 1) // also applies to IPv6
}
