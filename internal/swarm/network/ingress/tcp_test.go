package ingress_test

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/network/ingress"
)

func TestTCP_usesTasksInTurn(t *testing.T) {
	i, _ := start(t, ingress.Config{})
	a, b := server(t), server(t)
	i.AddTask(task("a", tcp, a.Addr()))
	i.AddTask(task("b", tcp, b.Addr()))
	for range 3 {
		for range 2 {
			dial(t, i, tcp)
		}
		accept(t, a)
		accept(t, b)
	}
}

func TestTCP_skipsATaskThatDoesNotListenYet(t *testing.T) {
	i, _ := start(t, ingress.Config{})
	deaf, a := server(t), server(t)
	i.AddTask(task("deaf", tcp, deaf.Addr()))
	i.AddTask(task("a", tcp, a.Addr()))
	deaf.Close()
	for range 4 {
		c := dial(t, i, tcp)
		write(t, accept(t, a), "here")
		expectRead(t, c, "here")
	}
}

func TestTCP_limitsTheConnectionsOfAllPortsTogether(t *testing.T) {
	i, _ := start(t, ingress.Config{MaxConnections: 1})
	l, spare := server(t), server(t)
	second := ingress.Port{Network: "tcp", Number: uint16(spare.Addr().(*net.TCPAddr).Port)}
	i.AddTask(task("a", tcp, l.Addr()))
	must(t, spare.Close())
	i.AddTask(task("b", second, l.Addr()))
	first := dial(t, i, tcp)
	in := accept(t, l)

	excess, err := net.Dial("tcp", i.ListenAddr(second).String())
	if err == nil { // the reset may also end the connect
		defer excess.Close()
		must(t, excess.SetDeadline(time.Now().Add(testTimeout)))
		_, err = excess.Read(make([]byte, 1))
	}
	if !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("a connection beyond the limit: got %v, want a reset", err)
	}
	write(t, first, "still open")
	expectRead(t, in, "still open")
}

func TestTCP_closesEachDirectionSeparately(t *testing.T) {
	i, _ := start(t, ingress.Config{})
	l := server(t)
	i.AddTask(task("a", tcp, l.Addr()))

	asks := dial(t, i, tcp)
	in := accept(t, l)
	write(t, asks, "question")
	must(t, asks.(*net.TCPConn).CloseWrite())
	expectRead(t, in, "question")
	expectEOF(t, in)
	write(t, in, "answer")
	must(t, in.Close())
	expectRead(t, asks, "answer")
	expectEOF(t, asks)

	sends := dial(t, i, tcp)
	in = accept(t, l)
	write(t, in, "ready")
	must(t, in.CloseWrite())
	expectRead(t, sends, "ready")
	expectEOF(t, sends)
	write(t, sends, "much")
	expectRead(t, in, "much")
	must(t, sends.Close())
	expectEOF(t, in)
}

func TestTCP_drainsATaskBeforeItEnds(t *testing.T) {
	i, _ := start(t, ingress.Config{})
	old, young := server(t), server(t)
	i.AddTask(task("old", tcp, old.Addr()))
	c := dial(t, i, tcp)
	in := accept(t, old)
	i.AddTask(task("young", tcp, young.Addr()))
	i.DrainTask("old")
	i.AddTask(task("old", tcp, old.Addr())) // by a caller that does not know it yet
	for range 3 {
		dial(t, i, tcp)
		accept(t, young)
	}
	write(t, c, "still there?")
	expectRead(t, in, "still there?")
	write(t, in, "yes")
	expectRead(t, c, "yes")

	// The client receives the task's last data. An idle client does not keep the connection open.
	write(t, in, "bye")
	must(t, in.CloseWrite())
	i.RemoveTask("old")
	expectRead(t, c, "bye")
	expectEOF(t, c)
	expectReset(t, in)
}

func TestTCP_closesAPortWithoutTasks(t *testing.T) {
	i, _ := start(t, ingress.Config{})
	l := server(t)
	i.AddTask(task("a", tcp, l.Addr()))
	addr := i.ListenAddr(tcp).String()
	// Other nodes may not know yet that it is draining, and it still runs.
	i.DrainTask("a")
	dial(t, i, tcp)
	accept(t, l)
	i.BlockTask("a")
	if c, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("%v, %v: want the port to be closed", c, err)
	}
}

func TestTCP_usesATasksNewAddress(t *testing.T) {
	i, _ := start(t, ingress.Config{})
	before, after := server(t), server(t)
	i.AddTask(task("a", tcp, before.Addr()))
	i.AddTask(task("a", tcp, after.Addr()))
	for range 2 {
		dial(t, i, tcp)
		accept(t, after)
	}
}

func TestPort_isForwardedOnceAnotherProgramHasReleasedIt(t *testing.T) {
	other, err := net.Listen("tcp", ":0")
	must(t, err)
	at := ingress.Port{Network: "tcp", Number: uint16(other.Addr().(*net.TCPAddr).Port)}
	bound := make(chan []netip.Addr)
	changed := wake.New()
	i, _ := start(t, ingress.Config{Retry: time.Millisecond, ConflictsChanged: changed, Forward: func(all map[ingress.Port]ingress.PortTargets) {
		if targets, ok := all[at]; ok {
			select {
			case bound <- targets.Bound:
			case <-t.Context().Done():
			}
		}
	}})
	i.AddTask(task("a", at, server(t).Addr()))
	got := <-bound
	if got == nil || len(got) > 0 {
		t.Fatalf("the kernel forwards the port at %#v, want no address", got)
	}
	<-changed
	if conflicts := i.Conflicts(); len(conflicts) != 1 || conflicts[0].Number != at.Number {
		t.Errorf("got the conflicts %v, want that of %v", conflicts, at)
	}
	must(t, other.Close())
	for got != nil {
		got = <-bound
	}
}

func TestRun_resetsAllConnectionsAtItsEnd(t *testing.T) {
	i, end := start(t, ingress.Config{})
	l := server(t)
	i.AddTask(task("a", tcp, l.Addr()))
	c := dial(t, i, tcp)
	in := accept(t, l)
	write(t, in, "half")
	expectRead(t, c, "half")
	end()
	expectReset(t, c)
	expectReset(t, in)
	i.AddTask(task("b", tcp, l.Addr()))
	if addr := i.ListenAddr(tcp); addr != nil {
		t.Errorf("%v is still open after Run", addr)
	}
}

func TestPort_belongsToTheServiceOfTheNewestTask(t *testing.T) {
	i, _ := start(t, ingress.Config{})
	now := time.Now()
	admit := func(id, service string, created time.Time) *net.TCPListener {
		l := server(t)
		i.AddTask(ingress.Task{ID: id, Service: service, Created: created, Ports: map[ingress.Port]netip.AddrPort{tcp: netip.MustParseAddrPort(l.Addr().String())}})
		return l
	}
	// The port moved from api to web. The last task to be admitted is an old one.
	web := admit("w1", "web", now.Add(time.Second))
	admit("a1", "api", now)
	for range 3 {
		dial(t, i, tcp)
		accept(t, web)
	}
}

// A port used by the task itself is free once the task has ended. Another task may have been
// assigned the same port.
func TestRelease_opensAPortAtOnce(t *testing.T) {
	i, _ := start(t, ingress.Config{Retry: time.Hour})
	other, err := net.Listen("tcp", ":0")
	must(t, err)
	at := ingress.Port{Network: "tcp", Number: uint16(other.Addr().(*net.TCPAddr).Port)}
	i.AddTask(task("a", at, server(t).Addr()))
	must(t, other.Close())
	i.Release(at)
	if i.ListenAddr(at) == nil {
		t.Error("the port is still closed after Release")
	}
}

func TestAddTask_skipsPortsThatCannotBeForwarded(t *testing.T) {
	i, _ := start(t, ingress.Config{})
	l := server(t)
	sctp := ingress.Port{Network: "sctp", Number: 9}
	given := task("a", sctp, l.Addr())
	given.Ports[ingress.Port{Network: "udp", Number: 53}] = netip.AddrPort{}
	given.Ports[tcp] = netip.MustParseAddrPort(l.Addr().String())
	i.AddTask(given)
	i.AddTask(given)
	dial(t, i, tcp) // the other ports are forwarded
	accept(t, l)
	i.DrainTask("a")
	i.RemoveTask("a")
}
