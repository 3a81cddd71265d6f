package network

import (
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// tcpListen is TCP_LISTEN, the kernel's state of listening sockets.
const tcpListen = 10

// Listening returns the ports of a protocol, tcp or udp, on which programs in a container
// accept traffic from outside of it.
func (p *DataPlane) Listening(sandbox, protocol string) (map[uint16]bool, error) {
	ns, err := netns.GetFromPath(sandbox)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	list, open := netlink.SocketDiagTCP, func(s *netlink.Socket) bool { return s.State == tcpListen }
	if protocol == "udp" {
		list, open = netlink.SocketDiagUDP, func(s *netlink.Socket) bool { return s.ID.DestinationPort == 0 }
	}
	ports := map[uint16]bool{}
	err = inNamespace(ns, func() error {
		for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
			sockets, err := list(family)
			if err != nil {
				return err
			}
			for _, s := range sockets {
				if open(s) && !s.ID.Source.IsLoopback() {
					ports[s.ID.SourcePort] = true
				}
			}
		}
		return nil
	})
	return ports, err
}
