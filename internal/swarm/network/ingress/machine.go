package ingress

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"syscall"
)

// Machine describes the network of this machine.
type Machine interface {
	// Listeners returns the local addresses of all sockets of a protocol, tcp or udp, that have no peer.
	Listeners(protocol string) ([]netip.AddrPort, error)
	// Addresses returns the addresses of all interfaces, without link-local ones of IPv6.
	Addresses() ([]netip.Addr, error)
}

// machineView is the state of the machine at one moment.
type machineView struct {
	local []netip.Addr
	// listeners has the sockets of other programs by protocol and port. It lacks a protocol that cannot be listed.
	listeners map[string]map[uint16]addresses
}

// examine returns the last view of the machine, or a new one if that was discarded. i.mu is held.
func (i *Ingress) examine() *machineView {
	if i.machine != nil {
		return i.machine
	}
	i.machine = &machineView{listeners: map[string]map[uint16]addresses{}}
	if i.host == nil {
		return i.machine
	}
	var err error
	i.machine.local, err = i.host.Addresses()
	if err != nil {
		i.log.Debug("cannot list this machine's addresses", "err", err)
	}
	for _, protocol := range []string{"tcp", "udp"} {
		all, err := i.host.Listeners(protocol)
		if err != nil {
			i.log.Debug("cannot list this machine's sockets", "protocol", protocol, "err", err)
			continue
		}
		others := map[uint16]addresses{}
		for _, l := range all {
			if !i.ports[Port{protocol, l.Port()}].listensAt(l.Addr()) && !slices.Contains(others[l.Port()], l.Addr()) {
				others[l.Port()] = append(others[l.Port()], l.Addr())
			}
		}
		i.machine.listeners[protocol] = others
	}
	return i.machine
}

// listening returns the addresses at which other programs listen on a port. Without a list of sockets, a port
// that cannot be opened counts as used on all addresses.
func (v *machineView) listening(at Port) addresses {
	if listed := v.listeners[at.Network]; listed != nil {
		return listed[at.Number]
	}
	if isInUse(at) {
		return addresses{netip.IPv4Unspecified()}
	}
	return nil
}

func isInUse(at Port) bool {
	var l io.Closer
	var err error
	if at.Network == "udp" {
		l, err = net.ListenPacket("udp", socket{}.address(at.Number))
	} else {
		l, err = net.Listen("tcp", socket{}.address(at.Number))
	}
	if err == nil {
		_ = l.Close()
	}
	return errors.Is(err, syscall.EADDRINUSE)
}

// listensAt reports whether the port has a socket with an address. p may be nil.
func (p *port) listensAt(a netip.Addr) bool {
	if p == nil {
		return false
	}
	for s := range p.listeners {
		if s.addr == a || !s.addr.IsValid() {
			return true
		}
	}
	return false
}
