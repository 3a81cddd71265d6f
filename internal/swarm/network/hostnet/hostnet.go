// Package hostnet lists the IPv4 subnets that this machine uses apart from the swarm, so that the swarm's
// networks can avoid them. It changes nothing.
package hostnet

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
)

// use is a subnet that the machine has an address in, or a route to.
type use struct {
	subnet netip.Prefix
	link   string // the name of the interface; empty if there is none or several
}

const (
	// coarseBits is the longest prefix that managers get. A change of the list costs the node a new session, so it
	// omits what changes often: single addresses count as their /24.
	coarseBits = 24
	exactBits  = 32
)

// summarize returns the subnets that matter, widened to at most maxBits, in order and without overlaps.
func summarize(uses []use, maxBits int) []netip.Prefix {
	var all []netip.Prefix
	for _, u := range uses {
		if u.matters() {
			all = append(all, netip.PrefixFrom(u.subnet.Addr(), min(u.subnet.Bits(), maxBits)).Masked())
		}
	}
	slices.SortFunc(all, func(a, b netip.Prefix) int { return cmp.Or(a.Addr().Compare(b.Addr()), a.Bits()-b.Bits()) })
	var merged []netip.Prefix
	for _, p := range all {
		if len(merged) == 0 || !merged[len(merged)-1].Overlaps(p) {
			merged = append(merged, p)
		}
	}
	return merged
}

func (u use) matters() bool {
	addr := u.subnet.Addr()
	switch {
	case u.subnet.Bits() < 8: // default routes, and the parts into which VPNs split them
		return false
	case !addr.Is4() || !addr.IsGlobalUnicast() || strings.HasPrefix(u.link, "skep"):
		return false
	case u.link == "docker_gwbridge" || (strings.HasPrefix(u.link, "br-") && len(u.link) == len("br-0123456789ab")):
		// The engine's bridges come and go. Its default pools are apart from the swarm's.
		return netip.MustParsePrefix("10.0.0.0/8").Contains(addr)
	}
	return true
}
