package driver

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/network/wireguard"
)

// LargestMTU returns the largest MTU of this node's encrypted or unencrypted networks. Without any, it is that
// of a new one.
func (d *Driver) LargestMTU(sealed bool) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return swarmv1.MinMTU
	}
	fitting := d.kernel.fittingMTU(sealed, d.tunnel)
	largest := 0
	for _, n := range d.all() {
		if n.Sealed == sealed {
			largest = max(largest, n.mtu(fitting, d.tunnel))
		}
	}
	return cmp.Or(largest, fitting)
}

// mtu returns the MTU of a network's interfaces.
func (w *links) mtu(n *Network, local netip.Addr) int {
	return n.mtu(w.fittingMTU(n.Sealed, local), local)
}

// mtu returns the network's MTU, given the result of fittingMTU and the address of this node's tunnels.
func (n *Network) mtu(fitting int, local netip.Addr) int {
	// Linux drops packets that are too large for a tunnel over IPv6, which encrypted networks use too.
	isFragmented := !n.Sealed && !local.Is6()
	if n.MTU != 0 && (n.MTU <= fitting || isFragmented) {
		return n.MTU
	}
	if slices.ContainsFunc(n.Subnets, func(s Subnet) bool { return s.Prefix.Addr().Is6() }) {
		// Linux switches IPv6 off on smaller interfaces. The outer packets are fragmented instead.
		return max(fitting, minMTU6)
	}
	return fitting
}

// fittingMTU returns the largest MTU with which a tunnel's packets are not fragmented. It lists all addresses of
// the machine, which has one for each of its networks.
func (w *links) fittingMTU(sealed bool, local netip.Addr) int {
	if sealed { // encrypted packets take the same path as unencrypted ones, and are larger
		return wireguard.InnerMTU(w.fittingMTU(false, w.plain) + w.overhead(w.plain))
	}
	under := defaultMTU
	if all, err := list(func() ([]netlink.Addr, error) { return w.host.AddrList(nil, netlink.FAMILY_ALL) }); err == nil {
		for _, a := range all {
			if has, _ := netip.AddrFromSlice(a.IP); has.Unmap() == local {
				if link, err := w.host.LinkByIndex(a.LinkIndex); err == nil {
					under = link.Attrs().MTU
				}
			}
		}
	}
	return min(under-w.overhead(local), swarmv1.MaxMTU)
}

func (w *links) overhead(local netip.Addr) int {
	if local.Is6() {
		return overhead6
	}
	return overhead4
}
