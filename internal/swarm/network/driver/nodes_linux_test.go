package driver

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// timeout is for what must happen, shortWait for what must not.
const timeout, shortWait = 20 * time.Second, 300 * time.Millisecond

// connectTo opens a connection from one container to another, and sends data over it.
func connectTo(from, to *testContainer, at netip.Addr) net.Conn {
	from.t.Helper()
	var l net.Listener
	to.in(func() (err error) {
		l, err = net.Listen("tcp", netip.AddrPortFrom(at, 80).String())
		return err
	})
	defer l.Close()
	var conn net.Conn
	from.in(func() (err error) {
		conn, err = net.DialTimeout("tcp", l.Addr().String(), timeout)
		return err
	})
	far, err := l.Accept()
	must(from.t, err)
	from.t.Cleanup(func() { conn.Close(); far.Close() }) // there may be no way between them any more
	go func() { _, _ = io.Copy(far, far) }()
	echo(from.t, conn, 100_000)
	return conn
}

func echo(t testing.TB, conn net.Conn, size int) {
	t.Helper()
	must(t, conn.SetDeadline(time.Now().Add(timeout)))
	go func() { _, _ = conn.Write(make([]byte, size)) }()
	_, err := io.ReadFull(bufio.NewReader(conn), make([]byte, size))
	must(t, err)
}

// unreachable reports whether a container cannot connect to an address.
func unreachable(from *testContainer, to netip.Addr) bool {
	from.t.Helper()
	var failed error
	from.in(func() error {
		ctx, cancel := context.WithTimeout(context.Background(), shortWait)
		defer cancel()
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", netip.AddrPortFrom(to, 80).String())
		if err == nil {
			conn.Close()
		}
		failed = err
		return nil
	})
	return failed != nil
}

func TestDriver_connectsContainersAcrossNodes(t *testing.T) {
	a, b := newNodePair(t, 1600)
	a.create("e1", "red", "4097")
	b.create("e2", "red", "4097")
	one, other, here := a.run("e1", 11), b.run("e2", 12), a.run("e1", 13)
	if mtu := one.link("eth0").Attrs().MTU; mtu != 1550 {
		t.Errorf("the container's interface has the MTU %d, want 1550", mtu)
	}
	if own, err := a.kernel.inner.AddrList(nil, netlink.FAMILY_ALL); err != nil || len(own) != 0 {
		t.Errorf("skep's interfaces must have no addresses in the containers' networks, got %v, %v", own, err)
	}
	a.setNeighbours("red", other)
	b.setNeighbours("red", one, here)
	connectTo(one, other, other.four)
	connectTo(other, one, one.four)
	connectTo(one, other, other.six)
	connectTo(other, one, one.six)
	connectTo(one, here, here.four)
	connectTo(here, one, one.six)
}

func TestDriver_isolatesNetworks(t *testing.T) {
	n := newNode(t)
	n.start()
	n.create("e1", "red", "4097")
	n.create("e2", "blue", "4098")
	if one, other := n.run("e1", 11), n.run("e2", 12); !unreachable(one, other.four) {
		t.Error("a container reached one in another network")
	}
}

func TestDriver_neitherLearnsNorFloods(t *testing.T) {
	a, b := newNodePair(t, 1500)
	a.create("e1", "red", "4097")
	b.create("e2", "red", "4097")
	one, other, third := a.run("e1", 11), b.run("e2", 12), a.run("e1", 13)
	a.setNeighbours("red", other)
	b.setNeighbours("red", one)
	connectTo(one, other, other.four)

	// An address that the container has a neighbor entry for, but the driver does not know.
	stranger := netip.MustParseAddr("10.0.0.99")
	mac := MACOf([]netip.Addr{stranger})
	must(t, one.links.NeighSet(&netlink.Neigh{
		LinkIndex: one.link("eth0").Attrs().Index, State: netlink.NUD_PERMANENT, IP: stranger.AsSlice(), HardwareAddr: mac[:],
	}))
	heard := third.listen()
	one.in(func() error {
		conn, err := net.Dial("udp", netip.AddrPortFrom(stranger, 9).String())
		if err != nil {
			return err
		}
		defer conn.Close()
		for range 10 {
			if _, err := fmt.Fprint(conn, "for a stranger"); err != nil {
				return err
			}
		}
		return nil
	})
	connectTo(one, third, third.four) // what was sent before has arrived before
	if heard(mac) {
		t.Error("a container received frames for an unknown address")
	}
	table, err := list(func() ([]netlink.Neigh, error) { return a.kernel.inner.NeighList(0, unix.AF_BRIDGE) })
	must(t, err)
	want := MACOf([]netip.Addr{other.four})
	for _, e := range table {
		if MAC(e.HardwareAddr) == want && len(e.IP) == 0 {
			t.Errorf("the bridge learned the location of %v: %v", want, e)
		}
	}
}

// listen captures all frames that a container receives. The returned function reports whether
// one had the given MAC address as its destination.
func (b *testContainer) listen() func(MAC) bool {
	b.t.Helper()
	var fd int
	all := uint16(unix.ETH_P_ALL<<8 | unix.ETH_P_ALL>>8)
	b.in(func() (err error) {
		fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(all))
		return err
	})
	b.t.Cleanup(func() { unix.Close(fd) })
	return func(mac MAC) bool {
		frame, frames := make([]byte, 2048), 0
		for {
			n, err := unix.Read(fd, frame)
			if err != nil || n < 6 {
				if frames == 0 {
					b.t.Error("the test received no frames")
				}
				return false
			}
			if frames++; MAC(frame[:6]) == mac {
				return true
			}
		}
	}
}

func TestSetTunnels_movesTunnelsToAnotherAddress(t *testing.T) {
	a, b := newNodePair(t, 1500)
	a.create("e1", "red", "4097")
	b.create("e2", "red", "4097")
	one, other := a.run("e1", 11), b.run("e2", 12)
	a.setNeighbours("red", other)
	a.tunnel = netip.MustParseAddr("192.0.2.9")
	a.address("eth0", "192.0.2.9/24")
	must(t, a.SetTunnels(a.tunnel, netip.Addr{}))
	b.setNeighbours("red", one)
	connectTo(one, other, other.four)
	was := a.inside()["vx4097"].Attrs().Index
	must(t, a.SetTunnels(a.tunnel, netip.Addr{}))
	if now := a.inside()["vx4097"]; now.Attrs().Index != was {
		t.Error("the VXLAN interface was replaced without a change")
	}
	must(t, a.SetTunnels(netip.Addr{}, netip.Addr{}))
	if now := a.inside()["vx4097"]; now != nil {
		t.Error("a node without an address still has a VXLAN interface")
	}
}

func TestSetNeighbours_followsAMemberToAnotherNode(t *testing.T) {
	a, b := newNodePair(t, 1500)
	a.create("e1", "red", "4097")
	b.create("e2", "red", "4097")
	one, moving := a.run("e1", 11), b.run("e2", 12)
	elsewhere := *moving
	elsewhere.of = &node{tunnel: netip.MustParseAddr("192.0.2.77")}
	b.setNeighbours("red", one)
	a.setNeighbours("red", &elsewhere)
	if !unreachable(one, moving.four) {
		t.Fatal("a container is reachable on a node that isn't its neighbor")
	}
	a.setNeighbours("red", moving)
	connectTo(one, moving, moving.four)
	connectTo(one, moving, moving.six)
	a.setNeighbours("red")
	entries, err := a.kernel.neighbours(a.inside()["vx4097"].Attrs().Index)
	if must(t, err); len(entries) != 0 {
		t.Errorf("got the neighbor entries %v, want none", entries)
	}
}
