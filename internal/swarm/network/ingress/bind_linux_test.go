package ingress_test

import (
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/network/ingress"
)

func TestAddTask_opensABoundPortOnlyOnItsAddresses(t *testing.T) {
	for _, at := range []ingress.Port{tcp, udp} {
		i, _ := start(t, ingress.Config{})
		add := func(id string, created int64, addresses ...string) {
			next := task(id, at, server(t).Addr())
			next.Created, next.Bound = time.Unix(created, 0), map[ingress.Port][]netip.Addr{}
			for _, a := range addresses {
				next.Bound[at] = append(next.Bound[at], netip.MustParseAddr(a))
			}
			i.AddTask(next)
		}
		want := func(when string, sockets ...string) {
			t.Helper()
			if got := i.Sockets(at); !slices.Equal(got, sockets) {
				t.Errorf("%s, %s: listens on %q, want %q", at.Network, when, got, sockets)
			}
		}
		add("open", 1)
		want("without the label", "all")
		add("bound", 2, "127.0.0.1", "192.0.2.77")
		want("beside an earlier task", "127.0.0.1%lo", "192.0.2.77")
		add("bound", 2, "127.0.0.2")
		want("with other addresses", "127.0.0.2%lo")
		i.SetInside(ingress.Inside{Addr: netip.MustParseAddr("192.0.2.78"), Device: "lo"})
		want("in the ingress network", "127.0.0.2%lo", "192.0.2.78%lo")
		add("later", 3)
		want("beside a later task", "127.0.0.2%lo", "192.0.2.78%lo")
		i.RemoveTask("bound")
		want("when no task binds it", "all")
	}
}

func TestAddTask_forwardsALoopbackPortForThisMachine(t *testing.T) {
	i, _ := start(t, ingress.Config{})
	backend, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer backend.Close()
	must(t, backend.SetDeadline(time.Now().Add(testTimeout)))
	bound := task("a", udp, backend.LocalAddr())
	bound.Bound = map[ingress.Port][]netip.Addr{udp: {netip.MustParseAddr("127.0.0.1")}}
	i.AddTask(bound)
	client := dial(t, i, udp)
	write(t, client, "ping")
	_, from, err := backend.ReadFrom(make([]byte, 10))
	must(t, err)
	_, err = backend.WriteTo([]byte("pong"), from)
	must(t, err)
	expectRead(t, client, "pong")
}
