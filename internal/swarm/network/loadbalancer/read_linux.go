package loadbalancer

import (
	"maps"
	"net/netip"

	"github.com/vishvananda/netns"
)

// ReadVIPs reads the virtual IPs and their backends from the kernel, for a container's namespace.
func ReadVIPs(ns netns.NsHandle) (map[netip.Addr]Backends, error) {
	b, err := OpenBalancer(ns)
	if err != nil {
		return nil, err
	}
	defer b.Close()
	return maps.Clone(b.current), nil
}

// Same reports whether both have the same backends, in any order.
func (b Backends) Same(other Backends) bool {
	return sameSet(b.Ready, other.Ready) && sameSet(b.Leaving, other.Leaving)
}

func sameSet(a, b []netip.Addr) bool {
	has := map[netip.Addr]bool{}
	for _, addr := range a {
		has[addr] = true
	}
	for _, addr := range b {
		if !has[addr] {
			return false
		}
		delete(has, addr)
	}
	return len(has) == 0
}
