package loadbalancer

import (
	"fmt"
	"hash/maphash"
	"net/netip"
)

const (
	vips selector = "vip"

	// vipKept holds the backends that only keep their existing connections, with their virtual
	// IP, so that the next process knows them too.
	vipKept = "vip-kept"
)

// vipElements returns the kernel's set elements for one virtual IP.
func vipElements(seed maphash.Seed, vip netip.Addr, backends Backends) []element {
	key := addrBytes(vip)
	ready := limitBackends(seed, backends.Ready)
	values := make([]string, len(ready))
	for i, addr := range ready {
		values[i] = addrBytes(addr)
	}
	all := vips.elements(key, values)
	keep := func(kept []netip.Addr) {
		for _, addr := range kept {
			all = append(all, element{set: vipKept, key: key + addrBytes(addr)})
		}
	}
	keep(backends.Leaving)
	if len(ready) < len(backends.Ready) {
		keep(backends.Ready)
	}
	return all
}

// readVIPs is the inverse of vipElements.
func readVIPs(all []element) map[netip.Addr]Backends {
	found := make(map[netip.Addr]Backends)
	for key, values := range vips.values(all) {
		var backends Backends
		for _, value := range values {
			backends.Ready = append(backends.Ready, toAddr(value))
		}
		found[toAddr(key)] = backends
	}
	for _, e := range all {
		if e.set == vipKept {
			vip, addr := toAddr(e.key[:len(e.key)/2]), toAddr(e.key[len(e.key)/2:])
			backends := found[vip]
			backends.Leaving = append(backends.Leaving, addr)
			found[vip] = backends
		}
	}
	return found
}

// checkVIP rejects addresses that the kernel would reject with a less helpful error.
func checkVIP(vip netip.Addr, backends Backends) error {
	if !vip.IsValid() || vip.Is4In6() || vip.Zone() != "" {
		return fmt.Errorf("virtual address %v is not a plain IPv4 or IPv6 address", vip)
	}
	for _, list := range [][]netip.Addr{backends.Ready, backends.Leaving} {
		for _, addr := range list {
			if addr.BitLen() != vip.BitLen() || addr.Is4In6() || addr.Zone() != "" {
				return fmt.Errorf("backend %v of virtual address %v has another address family", addr, vip)
			}
		}
	}
	return nil
}

func addrBytes(addr netip.Addr) string { return string(addr.AsSlice()) }

func toAddr(s string) netip.Addr {
	addr, _ := netip.AddrFromSlice([]byte(s))
	return addr
}
