package ingress

import (
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// Sockets returns where a port listens according to the kernel, sorted: "all", "ADDRESS" or "ADDRESS%DEVICE".
func (i *Ingress) Sockets(at Port) []string {
	i.mu.Lock()
	defer i.mu.Unlock()
	var all []string
	for _, l := range i.ports[at].listeners {
		raw, err := l.(syscall.Conn).SyscallConn()
		if err == nil {
			err = raw.Control(func(fd uintptr) { all = append(all, describeSocket(int(fd))) })
		}
		if err != nil {
			all = append(all, err.Error())
		}
	}
	slices.Sort(all)
	return all
}

func describeSocket(fd int) string {
	name, err := unix.Getsockname(fd)
	if err != nil {
		return err.Error()
	}
	four, ok := name.(*unix.SockaddrInet4)
	if !ok || four.Addr == [4]byte{} {
		return "all"
	}
	text := netip.AddrFrom4(four.Addr).String()
	if device, err := unix.GetsockoptString(fd, unix.SOL_SOCKET, unix.SO_BINDTODEVICE); err == nil && device != "" {
		text += "%" + device
	}
	return text
}
