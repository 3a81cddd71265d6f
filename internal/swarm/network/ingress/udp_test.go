package ingress_test

import (
	"net"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/network/ingress"
)

// udpServer returns a task's UDP socket.
func udpServer(t *testing.T) *net.UDPConn {
	t.Helper()
	c, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	t.Cleanup(func() { c.Close() })
	must(t, c.SetDeadline(time.Now().Add(testTimeout)))
	return c
}

// expectDatagram reads a datagram and returns the address to respond to.
func expectDatagram(t *testing.T, c *net.UDPConn, words string) net.Addr {
	t.Helper()
	buf := make([]byte, 64<<10)
	n, from, err := c.ReadFrom(buf)
	if err != nil || string(buf[:n]) != words {
		t.Fatalf("got %q, %v; want %q", buf[:n], err, words)
	}
	return from
}

func TestUDP_responsesReachTheirClients(t *testing.T) {
	i, _ := start(t, ingress.Config{})
	a, b := udpServer(t), udpServer(t)
	i.AddTask(task("a", udp, a.LocalAddr()))
	i.AddTask(task("b", udp, b.LocalAddr()))
	one, other := dial(t, i, udp), dial(t, i, udp)
	write(t, one, "1")
	write(t, other, "2")
	// Tasks are used in turn, beginning with the second one.
	toOne, toOther := expectDatagram(t, b, "1"), expectDatagram(t, a, "2")
	for range 2 {
		_, err := b.WriteTo([]byte("for 1"), toOne)
		must(t, err)
		_, err = a.WriteTo([]byte("for 2"), toOther)
		must(t, err)
		expectRead(t, one, "for 1")
		expectRead(t, other, "for 2")
	}
	write(t, one, "again")
	if from := expectDatagram(t, b, "again"); from.String() != toOne.String() {
		t.Errorf("the client's address changed to %s from %s between two datagrams", from, toOne)
	}
}

// Clients ignore responses from an address to which they did not send.
func TestUDP_responsesComeFromTheAddressThatTheClientUsed(t *testing.T) {
	i, _ := start(t, ingress.Config{})
	a := udpServer(t)
	i.AddTask(task("a", udp, a.LocalAddr()))
	_, number, err := net.SplitHostPort(i.ListenAddr(udp).String())
	must(t, err)
	for _, address := range []string{"127.0.0.1", "127.0.0.2", "::1"} {
		c, err := net.Dial("udp", net.JoinHostPort(address, number))
		if err != nil && address == "::1" {
			t.Logf("no IPv6 here: %v", err)
			continue
		}
		must(t, err)
		defer c.Close()
		must(t, c.SetDeadline(time.Now().Add(testTimeout)))
		write(t, c, "hello")
		_, err = a.WriteTo([]byte("hello "+address), expectDatagram(t, a, "hello"))
		must(t, err)
		expectRead(t, c, "hello "+address)
	}
}

func TestUDP_dropsIdleClients(t *testing.T) {
	i, _ := start(t, ingress.Config{Idle: time.Millisecond})
	a := udpServer(t)
	i.AddTask(task("a", udp, a.LocalAddr()))
	c := dial(t, i, udp)
	write(t, c, "hello")
	first := expectDatagram(t, a, "hello")
	buf := make([]byte, 8)
	for began := time.Now(); ; {
		write(t, c, "again") // datagrams may be lost
		must(t, a.SetReadDeadline(time.Now().Add(10*time.Millisecond)))
		if _, from, err := a.ReadFrom(buf); err == nil && from.String() != first.String() {
			return
		}
		if time.Since(began) > testTimeout {
			t.Fatal("the idle client was never dropped")
		}
	}
}

func TestUDP_aClientStaysWithItsTaskUntilThatHasEnded(t *testing.T) {
	i, _ := start(t, ingress.Config{})
	old, young := udpServer(t), udpServer(t)
	i.AddTask(task("old", udp, old.LocalAddr()))
	c := dial(t, i, udp)
	write(t, c, "1")
	expectDatagram(t, old, "1")
	i.DrainTask("old")
	write(t, c, "2")
	_, err := old.WriteTo([]byte("yes"), expectDatagram(t, old, "2"))
	must(t, err)
	expectRead(t, c, "yes")
	i.AddTask(task("young", udp, young.LocalAddr()))
	write(t, c, "3")
	expectDatagram(t, old, "3")
	i.RemoveTask("old")
	write(t, c, "4")
	expectDatagram(t, young, "4")
	i.RemoveTask("young")
	if addr := i.ListenAddr(udp); addr != nil {
		t.Errorf("port %v is still open without tasks", addr)
	}
}

func TestUDP_limitsTheClientsOfAllPortsTogether(t *testing.T) {
	i, _ := start(t, ingress.Config{MaxFlows: 1})
	a := udpServer(t)
	spare := udpServer(t)
	second := ingress.Port{Network: "udp", Number: uint16(spare.LocalAddr().(*net.UDPAddr).Port)}
	i.AddTask(task("a", udp, a.LocalAddr()))
	must(t, spare.Close())
	i.AddTask(task("b", second, a.LocalAddr()))
	for _, at := range []ingress.Port{udp, second} {
		write(t, dial(t, i, at), "hello")
		expectDatagram(t, a, "hello")
	}
	if got := i.Flows(); got != 1 {
		t.Errorf("%d clients have a socket, want 1", got)
	}
}
