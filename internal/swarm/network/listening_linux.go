package network

import (
	"encoding/binary"
	"errors"
	"net/netip"

	"github.com/mdlayher/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// Listening returns the ports of a protocol, tcp or udp, on which programs in a container
// accept traffic from outside of it.
func (p *DataPlane) Listening(sandbox, protocol string) (map[uint16]bool, error) {
	ns, err := netns.GetFromPath(sandbox)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	all, err := listeners(&netlink.Config{NetNS: int(ns)}, protocol)
	if err != nil {
		return nil, err
	}
	ports := map[uint16]bool{}
	for _, local := range all {
		if !local.Addr().IsLoopback() {
			ports[local.Port()] = true
		}
	}
	return ports, nil
}

// Listeners implements ingress.Machine.
func (Machine) Listeners(protocol string) ([]netip.AddrPort, error) { return listeners(nil, protocol) }

func listeners(namespace *netlink.Config, protocol string) (all []netip.AddrPort, _ error) {
	conn, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, namespace)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		sockets, err := conn.Execute(listenersRequest(family, protocol))
		if err != nil {
			return nil, err
		}
		for _, s := range sockets {
			local, err := localAddress(s.Data)
			if err != nil {
				return nil, err
			}
			all = append(all, local)
		}
	}
	return all, nil
}

// listenersRequest returns an inet_diag_req_v2 of sock_diag(7). It asks only for sockets without a peer: for other
// states, the kernel scans the connections of the whole machine.
func listenersRequest(family uint8, protocol string) netlink.Message {
	const size, statesAt = 56, 4
	number, state := uint8(unix.IPPROTO_TCP), unix.BPF_TCP_LISTEN
	if protocol == "udp" {
		number, state = unix.IPPROTO_UDP, unix.BPF_TCP_CLOSE
	}
	data := make([]byte, size)
	data[0], data[1] = family, number
	binary.NativeEndian.PutUint32(data[statesAt:], 1<<state)
	header := netlink.Header{Type: unix.SOCK_DIAG_BY_FAMILY, Flags: netlink.Request | netlink.Dump}
	return netlink.Message{Header: header, Data: data}
}

// localAddress returns the address of the socket in an inet_diag_msg.
func localAddress(data []byte) (netip.AddrPort, error) {
	const portAt, addressAt = 4, 8
	if len(data) < addressAt+16 {
		return netip.AddrPort{}, errors.New("the kernel's description of a socket is too short")
	}
	addr := netip.AddrFrom16([16]byte(data[addressAt:]))
	if data[0] == unix.AF_INET {
		addr = netip.AddrFrom4([4]byte(data[addressAt:]))
	}
	return netip.AddrPortFrom(addr.Unmap(), binary.BigEndian.Uint16(data[portAt:])), nil
}
