package driver

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
)

// joinHost connects this machine itself to a network. Its address has no subnet, so it adds no route: see
// routeHost.
func (w *links) joinHost(n *Network, own netip.Prefix) error {
	link, err := find(w.host, HostInterface)
	if err != nil {
		return err
	}
	if link != nil {
		has, err := list(func() ([]netlink.Addr, error) { return w.host.AddrList(link, netlink.FAMILY_V4) })
		if err != nil {
			return err
		}
		bridge, _ := find(w.inner, bridgeName(n.VNI))
		port, _ := find(w.inner, hostPort)
		attached := bridge != nil && port != nil && port.Attrs().MasterIndex == bridge.Attrs().Index
		foreign := slices.ContainsFunc(has, func(a netlink.Addr) bool { return !a.IP.Equal(own.Addr().AsSlice()) })
		if attached && len(has) > 0 && !foreign {
			// Earlier releases gave the address a subnet. That one stays, as its removal would end open
			// connections. With the second address, those releases replace the interface and its routes.
			return w.configureHost(link, port, own.Addr())
		}
		if err := w.host.LinkDel(link); err != nil {
			return fmt.Errorf("replace %s: %w", HostInterface, err)
		}
	}
	if err := w.checkRoutes(own); err != nil {
		return err
	}
	if err := w.addVeth(n, HostInterface, hostPort, []netip.Addr{own.Addr()}); err != nil {
		return err
	}
	if link, err = w.host.LinkByName(HostInterface); err != nil {
		return err
	}
	port, err := w.inner.LinkByName(hostPort)
	if err != nil {
		return err
	}
	return w.configureHost(link, port, own.Addr())
}

// configureHost sets the addresses and the MTU of HostInterface, and sets it and its bridge port up.
func (w *links) configureHost(link, port netlink.Link, own netip.Addr) error {
	var errs []error
	if !hasMAC(link, own) { // setting it would also empty the interface's neighbor table
		mac := MACOf([]netip.Addr{own})
		errs = append(errs, w.host.LinkSetHardwareAddr(link, mac[:]))
	}
	errs = append(errs, w.host.LinkSetMTU(link, port.Attrs().MTU))
	errs = append(errs, w.host.AddrReplace(link, &netlink.Addr{IPNet: single(own)}))
	return errors.Join(append(errs, w.inner.LinkSetUp(port), w.host.LinkSetUp(link))...)
}

func hasMAC(link netlink.Link, own netip.Addr) bool {
	mac := MACOf([]netip.Addr{own})
	return slices.Equal(link.Attrs().HardwareAddr, mac[:])
}

// checkHost returns what is wrong with this machine's interface in a network with these peers.
func (w *links) checkHost(own netip.Addr, peers map[netip.Addr]Neighbour) (wrong []string) {
	link, err := find(w.host, HostInterface)
	switch {
	case err != nil || link == nil:
		return []string{"the interface " + HostInterface + " is missing"}
	case link.Attrs().Flags&net.FlagUp == 0:
		return []string{"the interface " + HostInterface + " is down"}
	}
	port, _ := find(w.inner, hostPort)
	if !hasMAC(link, own) || port != nil && port.Attrs().MTU != link.Attrs().MTU {
		wrong = append(wrong, "the interface "+HostInterface+" has another MAC address or MTU")
	}
	addresses, err := list(func() ([]netlink.Addr, error) { return w.host.AddrList(link, netlink.FAMILY_V4) })
	if err == nil && !slices.ContainsFunc(addresses, func(a netlink.Addr) bool { return a.IP.Equal(own.AsSlice()) }) {
		wrong = append(wrong, fmt.Sprintf("the interface %s lacks its address %s", HostInterface, own))
	}
	return append(wrong, w.checkHostRoutes(link, peers)...)
}

// leaveHost disconnects this machine from its network.
func (w *links) leaveHost() error {
	link, err := find(w.host, HostInterface)
	if err != nil || link == nil {
		return err
	}
	return w.host.LinkDel(link)
}

// hostPort is the bridge port of HostInterface.
const hostPort = "skphost"

// checkRoutes returns an error if this machine has a route to the subnet already.
func (w *links) checkRoutes(subnet netip.Prefix) error {
	routes, err := list(func() ([]netlink.Route, error) { return w.host.RouteList(nil, netlink.FAMILY_V4) })
	if err != nil {
		return err
	}
	for _, r := range routes {
		// VPNs replace the default route by its two halves.
		if to := destination(r); to.Bits() > 1 && to.Overlaps(subnet) {
			return fmt.Errorf("this machine has a route to %s, which overlaps with the ingress network's "+
				"subnet %s: create the ingress network again with another --subnet", r.Dst, subnet.Masked())
		}
	}
	return nil
}

// destination returns the destination of a route. It may be invalid for a default route.
func destination(r netlink.Route) netip.Prefix {
	if r.Dst == nil {
		return netip.Prefix{}
	}
	to, _ := netip.AddrFromSlice(r.Dst.IP)
	bits, _ := r.Dst.Mask.Size()
	return netip.PrefixFrom(to.Unmap(), bits)
}

func single(a netip.Addr) *net.IPNet {
	return &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(a.BitLen(), a.BitLen())}
}
