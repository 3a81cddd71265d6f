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

// summarize returns the subnets that matter, in order and without overlaps. A change of the result costs the
// node a new session, so it omits what changes often: single addresses count as their /24.
func summarize(uses []use) []netip.Prefix {
	var all []netip.Prefix
	for _, u := range uses {
		if u.matters() {
			all = append(all, netip.PrefixFrom(u.subnet.Addr(), min(u.subnet.Bits(), 24)).Masked())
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
	case u.link == "docker_gwbridge" || strings.HasPrefix(u.link, "br-"):
		// The engine's bridges come and go. Its default pools are apart from the swarm's.
		return netip.MustParsePrefix("10.0.0.0/8").Contains(addr)
	}
	return true
}
