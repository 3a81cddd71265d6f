package wireguard

import (
	"net"
	"net/netip"
	"os"
	"testing"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
)

func TestGuard_dropsPlaintextForEncryptedNetworks(t *testing.T) {
	for name, outers := range map[string][]string{
		"over IPv4": {"10.96.1.1", "10.96.1.2"},
		"over IPv6": {"2001:db8::1", "2001:db8::2"},
	} {
		t.Run(name, func(t *testing.T) {
			hosts := connect(t, outers...)
			a, b := hosts[0], hosts[1]
			connectPeers(t, hosts)
			// Not a VXLAN, but packets to its port are all the same to the filter.
			plain := b.echoAt(t, netip.AddrPortFrom(b.outer, vxlanPort))
			tunnelled := b.echoAt(t, netip.AddrPortFrom(b.inner(), vxlanPort))
			other := b.echo(t, b.outer)
			if !a.ask(t, plain, secret, soon) {
				t.Fatal("no response without a guard")
			}
			for range 2 { // the second call changes nothing
				must(t, Guard(b.ns, wireName, vxlanPort))
				if a.ask(t, plain, secret, never) {
					t.Error("plaintext passed the guard")
				}
				if !a.ask(t, tunnelled, secret, soon) || !a.ask(t, other, secret, soon) {
					t.Error("the guard dropped encrypted traffic or traffic to another port")
				}
			}
			for range 2 {
				must(t, changeGuard(b.ns, func(*nftables.Conn, *nftables.Table) {}))
				if !a.ask(t, plain, secret, soon) {
					t.Error("no response without the rules")
				}
			}
		})
	}
}

func TestGuard_keepsInnerAddressesFromOtherInterfaces(t *testing.T) {
	hosts := connect(t, "2001:db8::1", "2001:db8::2")
	a, b := hosts[0], hosts[1]
	a.defaultRoute(t, b.outer)
	to := netip.AddrPortFrom(b.inner(), 9)
	wire := a.tap(t)
	a.ask(t, to, secret, never)
	if wire.seen(t).readable == 0 {
		t.Fatal("invalid test setup: no plaintext was seen without a guard")
	}
	must(t, Guard(a.ns, wireName, vxlanPort))
	a.ask(t, to, secret, never)
	if n := wire.seen(t).readable; n > 0 {
		t.Errorf("%d packets left in plaintext", n)
	}
}

func (h *host) defaultRoute(t *testing.T, via netip.Addr) {
	t.Helper()
	link, err := h.links.LinkByName("eth0")
	must(t, err)
	_, all, _ := net.ParseCIDR("::/0")
	must(t, h.links.RouteAdd(&netlink.Route{LinkIndex: link.Attrs().Index, Dst: all, Gw: via.AsSlice()}))
}

// innerRoutes counts the routes to inner addresses.
func (h *host) innerRoutes(t *testing.T) int {
	t.Helper()
	routes, err := h.links.RouteListFiltered(netlink.FAMILY_V6, &netlink.Route{Dst: innerNet()}, netlink.RT_FILTER_DST)
	must(t, err)
	return len(routes)
}

func writeSetting(path, value string) error {
	return os.WriteFile(path, []byte(value), 0)
}
