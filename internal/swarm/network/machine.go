package network

import (
	"net"
	"net/netip"
	"slices"
)

// Machine implements ingress.Machine for the network namespace of this process.
type Machine struct{}

// Addresses implements ingress.Machine.
func (Machine) Addresses() ([]netip.Addr, error) {
	found, err := net.InterfaceAddrs()
	var all []netip.Addr
	for _, a := range found {
		prefix, invalid := netip.ParsePrefix(a.String())
		needsZone := prefix.Addr().Is6() && prefix.Addr().IsLinkLocalUnicast()
		if invalid == nil && !needsZone && !slices.Contains(all, prefix.Addr()) {
			all = append(all, prefix.Addr())
		}
	}
	return all, err
}
