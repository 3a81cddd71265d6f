package driver

import (
	"net/netip"
	"slices"
)

// entry is an entry of the kernel's tables for a tunnel: a neighbor entry, which maps an IP
// address to a MAC address, or, with fdb, an FDB entry, which maps a MAC address to the
// remote end of the tunnel.
type entry struct {
	fdb, remove bool
	mac         MAC
	ip          netip.Addr
}

// changes returns the entries to remove and to add so that the kernel's tables get from one
// state to another. It has no side effects. Removals come first. The IPv4 and IPv6 addresses
// of a member share one MAC address.
func changes(before, after map[netip.Addr]Neighbour) []entry {
	was, is := tunnelEnds(before), tunnelEnds(after)
	var all []entry
	for addr, n := range before {
		if now, stays := after[addr]; !stays || now.MAC != n.MAC {
			all = append(all, entry{remove: true, mac: n.MAC, ip: addr})
		}
	}
	for mac, end := range was {
		if is[mac] != end {
			all = append(all, entry{fdb: true, remove: true, mac: mac, ip: end})
		}
	}
	for mac, end := range is {
		if was[mac] != end {
			all = append(all, entry{fdb: true, mac: mac, ip: end})
		}
	}
	for addr, n := range after {
		if old, there := before[addr]; !there || old.MAC != n.MAC {
			all = append(all, entry{mac: n.MAC, ip: addr})
		}
	}
	return slices.Clip(all)
}

func tunnelEnds(all map[netip.Addr]Neighbour) map[MAC]netip.Addr {
	ends := make(map[MAC]netip.Addr, len(all))
	for _, n := range all {
		if n.Tunnel.IsValid() {
			ends[n.MAC] = n.Tunnel
		}
	}
	return ends
}
