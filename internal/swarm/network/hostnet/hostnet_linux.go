package hostnet

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
)

// Subnets returns the subnets of this machine's addresses and of the routes in its main table, in order and
// without overlaps.
func Subnets() ([]netip.Prefix, error) {
	uses, err := readUses()
	return summarize(uses, coarseBits), err
}

// ExactSubnets is like Subnets, but does not widen small subnets and single addresses.
func ExactSubnets() ([]netip.Prefix, error) {
	uses, err := readUses()
	return summarize(uses, exactBits), err
}

func readUses() (uses []use, err error) {
	for range 10 {
		uses, err = read()
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return uses, err
}

func read() ([]use, error) {
	addresses, err := netlink.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return nil, fmt.Errorf("list the machine's addresses: %w", err)
	}
	routes, err := netlink.RouteList(nil, netlink.FAMILY_V4)
	if err != nil {
		return nil, fmt.Errorf("list the machine's routes: %w", err)
	}
	links, err := netlink.LinkList() // last, so that it has the interfaces of both
	if err != nil {
		return nil, fmt.Errorf("list the machine's interfaces: %w", err)
	}
	names := map[int]string{}
	for _, link := range links {
		names[link.Attrs().Index] = link.Attrs().Name
	}
	var uses []use
	add := func(subnet *net.IPNet, index int) {
		name, exists := names[index]
		if subnet == nil || index != 0 && !exists {
			return
		}
		addr, _ := netip.AddrFromSlice(subnet.IP)
		bits, _ := subnet.Mask.Size()
		uses = append(uses, use{netip.PrefixFrom(addr.Unmap(), bits), name})
	}
	for _, a := range addresses {
		add(a.IPNet, a.LinkIndex)
	}
	for _, r := range routes {
		add(r.Dst, r.LinkIndex)
	}
	return uses, nil
}
