package loadbalancer

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
)

// secondAddress is the published port at the node's address on another interface.
const secondAddress = "172.20.0.1:8080"

func boundTo(addresses ...string) PortTargets {
	targets := PortTargets{
		Outside: []Target{target("172.20.0.2:80"), target("[fd20::2]:80")}, Inside: []Target{target("172.20.0.3:80")},
		Bound4: true, Bound6: true,
	}
	for _, a := range addresses {
		targets.Addresses = append(targets.Addresses, netip.MustParseAddr(a))
	}
	return targets
}

// wantAnswer checks which server answers a new connection, over both protocols; "" means none.
func wantAnswer(t *testing.T, from *testNamespace, addr, want string) {
	t.Helper()
	for _, network := range []string{"tcp", "udp"} {
		if got, _, err := from.askNew(network, addr); got != want {
			t.Errorf("%s %s: got an answer of %q (%v), want %q", network, addr, got, err, want)
		}
	}
}

func TestGate_forwardsABoundPortOnlyAtItsAddresses(t *testing.T) {
	h := newGateLab(t)
	h.client.route("192.0.2.1")
	check := func() {
		t.Helper()
		h.publish(t, boundTo("192.0.2.1"))
		wantAnswer(t, h.client, published, "first")
		wantAnswer(t, h.other, handover, "second")
		for _, addr := range []string{secondAddress, handover, "[fd02::1]:8080"} {
			wantAnswer(t, h.client, addr, "")
		}
	}
	check()

	h.forwarder = h.openForwarder(t) // as after a restart
	check()

	conn, err := nftables.New(nftables.WithNetNSFd(int(h.node.ns)))
	if err != nil {
		t.Fatal(err)
	}
	conn.DelTable(&nftables.Table{Name: tableName, Family: nftables.TableFamilyIPv4})
	if err := conn.Flush(); err != nil {
		t.Fatal(err)
	}
	if damaged, err := h.forwarder.Verify(true); !damaged || err != nil {
		t.Fatalf("Verify = %v, %v", damaged, err)
	}
	check()

	h.publish(t, PortTargets{Outside: boundTo().Outside})
	wantAnswer(t, h.client, secondAddress, "first")
}

func TestGate_endsConnectionsWhenAPortLosesAddresses(t *testing.T) {
	h := newGateLab(t)
	h.client.route("192.0.2.1")
	for _, before := range []PortTargets{{Outside: boundTo().Outside}, boundTo("192.0.2.1", "172.20.0.1")} {
		h.publish(t, before)
		conn := h.client.mustDial("udp", secondAddress)
		mustAsk(t, conn)
		h.publish(t, boundTo("192.0.2.1"))
		if name, _, err := ask(conn); err == nil {
			t.Errorf("%s still answers at an address that the port has lost", name)
		}
	}
}

func TestGate_keepsConnectionsAtTheRemainingAddresses(t *testing.T) {
	h := newGateLab(t)
	h.publish(t, boundTo("192.0.2.1", "172.20.0.1"))
	conn := h.client.mustDial("udp", published)
	mustAsk(t, conn)
	fewer := boundTo("192.0.2.1")
	for i := range fewer.Outside {
		fewer.Outside[i].Leaving = true // so that no new connection can replace it
	}
	h.publish(t, fewer)
	mustAsk(t, conn)
}

func TestGate_doesNotForwardALoopbackAddressForNeighbours(t *testing.T) {
	h := newGateLab(t)
	h.client.links(func(links *netlink.Handle) error {
		lo, err := links.LinkByName("lo")
		if err != nil {
			return err
		}
		own := &net.IPNet{IP: net.IPv4(127, 0, 0, 1), Mask: net.CIDRMask(8, 32)}
		return links.AddrDel(lo, &netlink.Addr{IPNet: own})
	})
	h.client.route("192.0.2.1")
	h.client.sysctl("ipv4/conf/all/route_localnet", "1")
	h.node.sysctl("ipv4/conf/all/route_localnet", "1")
	h.publish(t, PortTargets{Outside: boundTo().Outside})
	wantAnswer(t, h.client, "127.0.0.1:8080", "first") // the route works
	h.publish(t, boundTo("127.0.0.1"))
	wantAnswer(t, h.client, "127.0.0.1:8080", "")
}

func TestGate_keepsContainersFromTheBoundPortsOfOtherNodes(t *testing.T) {
	h := newGateLab(t)
	h.other.route("10.9.0.1")
	h.other.serve("udp", "10.9.0.2:8080", "remote")
	h.other.serve("tcp", "10.9.0.2:8080", "remote")
	wantAnswer(t, h.containers, "10.9.0.2:8080", "remote")
	targets := boundTo("192.0.2.1")
	targets.Outside = []Target{remote("10.9.0.2:8080")}
	h.publish(t, targets)
	wantAnswer(t, h.client, published, "remote")
	h.containers.in(func() {
		if conn, err := net.DialTimeout("tcp", "10.9.0.2:8080", 300*time.Millisecond); err == nil {
			_ = conn.Close()
			t.Error("a container has connected to the other node")
		}
	})
}
