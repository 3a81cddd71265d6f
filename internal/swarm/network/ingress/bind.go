package ingress

import (
	"cmp"
	"net"
	"net/netip"
	"strconv"
	"syscall"
)

// socket is where a port listens. The zero value means all addresses.
type socket struct {
	addr   netip.Addr
	device string // the only interface from which packets are accepted; "" means any
	index  int    // see Inside
}

// sockets returns where a port listens. bound is nil for all addresses, and inside is nil if it is unknown.
//
// Linux accepts packets for an address on every interface, with route_localnet also those for 127.0.0.1. So sockets
// that are not meant for the LAN are bound to their interface, too.
func sockets(bound []netip.Addr, inside *Inside) []socket {
	if bound == nil {
		return []socket{{}}
	}
	var all []socket
	for _, a := range bound {
		s := socket{addr: a}
		if a.IsLoopback() {
			s.device = "lo"
		}
		all = append(all, s)
	}
	if inside != nil {
		all = append(all, socket{inside.Addr, inside.Device, inside.Index})
	}
	return all
}

func (s socket) address(port uint16) string {
	if !s.addr.IsValid() {
		return ":" + strconv.Itoa(int(port))
	}
	return netip.AddrPortFrom(s.addr, port).String()
}

func (s socket) config() *net.ListenConfig {
	if !s.addr.IsValid() {
		return &net.ListenConfig{}
	}
	return &net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var failed error
		err := c.Control(func(fd uintptr) { failed = s.setOptions(fd) })
		return cmp.Or(err, failed)
	}}
}
