package wireguard

import (
	"net"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// overlay is a host's end of an encrypted network.
type overlay struct {
	vxlan   *netlink.Vxlan
	address netip.Addr // as a container on the host would have
}

// join gives the host a VXLAN whose outer source is source: an inner address, or :: for
// the one that the route names.
func (h *host) join(t *testing.T, source netip.Addr, address string) {
	t.Helper()
	h.address = netip.MustParseAddr(address)
	h.vxlan = &netlink.Vxlan{
		LinkAttrs: netlink.LinkAttrs{Name: "overlay", MTU: InnerMTU(1500), HardwareAddr: h.hardware()},
		VxlanId:   7, Port: vxlanPort, SrcAddr: source.AsSlice(),
	}
	must(t, h.links.LinkAdd(h.vxlan))
	h.up(t, "overlay", address)
}

func (h *host) hardware() net.HardwareAddr {
	ip := h.address.As4()
	return append(net.HardwareAddr{2, 0x42}, ip[:]...)
}

// reach says at which inner address the overlay of the other ends.
func (h *host) reach(t *testing.T, other *host, inner netip.Addr) {
	t.Helper()
	must(t, h.links.NeighSet(&netlink.Neigh{
		LinkIndex: h.vxlan.Index, State: netlink.NUD_PERMANENT,
		HardwareAddr: other.hardware(), IP: other.address.AsSlice(),
	}))
	must(t, h.links.NeighSet(&netlink.Neigh{
		LinkIndex: h.vxlan.Index, Family: unix.AF_BRIDGE, Flags: netlink.NTF_SELF, State: netlink.NUD_PERMANENT,
		HardwareAddr: other.hardware(), IP: inner.AsSlice(),
	}))
}

// overlayOf joins two hosts that have met.
func overlayOf(t *testing.T, a, b *host) {
	t.Helper()
	a.join(t, netip.IPv6Unspecified(), "10.7.0.1")
	b.join(t, netip.IPv6Unspecified(), "10.7.0.2")
	a.reach(t, b, b.inner())
	b.reach(t, a, a.inner())
}
