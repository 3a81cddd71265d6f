package loadbalancer

import (
	"errors"
	"maps"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/google/nftables"
	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
)

const vip = "10.0.0.100"

// balancerLab is a container with a balancer, and three backends that it can reach.
type balancerLab struct {
	*testNamespace
	balancer *Balancer
}

func newBalancerLab(t *testing.T) *balancerLab {
	t.Helper()
	client, server := newTestNamespace(t), newTestNamespace(t)
	connect(client, "eth0", []string{"10.0.0.1/24", "fd00::1/64"}, server, "eth0",
		[]string{"10.0.0.11/24", "10.0.0.12/24", "10.0.0.13/24", "fd00::11/64", "fd00::12/64"})
	for _, addr := range []string{"10.0.0.11", "10.0.0.12", "10.0.0.13", "fd00::11", "fd00::12"} {
		server.serve("tcp", net.JoinHostPort(addr, "80"), addr)
		server.serve("udp", net.JoinHostPort(addr, "80"), addr)
	}
	return &balancerLab{client, client.balance()}
}

func (r *testNamespace) balance() *Balancer {
	r.t.Helper()
	b, err := OpenBalancer(r.ns)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { b.Close() })
	return b
}

func (s *balancerLab) set(ready, leaving []string) {
	s.t.Helper()
	if err := s.balancer.Set(map[netip.Addr]Backends{netip.MustParseAddr(vip): {addrs(ready), addrs(leaving)}}); err != nil {
		s.t.Fatal(err)
	}
}

func addrs(all []string) (parsed []netip.Addr) {
	for _, a := range all {
		parsed = append(parsed, netip.MustParseAddr(a))
	}
	return parsed
}

func TestBalancer_distributesConnectionsEvenly(t *testing.T) {
	s := newBalancerLab(t)
	s.set([]string{"10.0.0.11", "10.0.0.12", "10.0.0.13"}, nil)
	for _, network := range []string{"tcp", "udp"} {
		count := map[string]int{}
		const connections = 600
		for range connections {
			name, _, err := s.askNew(network, vip+":80")
			if err != nil {
				t.Fatal(err)
			}
			count[name]++
		}
		t.Log(network, count)
		for _, name := range []string{"10.0.0.11", "10.0.0.12", "10.0.0.13"} {
			// Five standard deviations are 58.
			if n := count[name]; n < connections/3-58 || n > connections/3+58 {
				t.Errorf("%s: %s got %d of %d connections, want about a third", network, name, n, connections)
			}
		}
	}
}

func TestBalancer_drainsLeavingBackends(t *testing.T) {
	s := newBalancerLab(t)
	s.set([]string{"10.0.0.11"}, nil)
	conn := s.mustDial("tcp", vip+":80")
	mustAsk(t, conn)
	s.set([]string{"10.0.0.12"}, []string{"10.0.0.11"})
	if got := mustAsk(t, conn); got != "10.0.0.11" {
		t.Errorf("the open connection moved to %s, want 10.0.0.11", got)
	}
	for range 20 {
		if got, _, err := s.askNew("tcp", vip+":80"); err != nil || got != "10.0.0.12" {
			t.Fatalf("a new connection reached %q (%v), want 10.0.0.12", got, err)
		}
	}
	s.set(nil, []string{"10.0.0.11"})
	if got := mustAsk(t, conn); got != "10.0.0.11" {
		t.Errorf("the open connection moved to %s, want 10.0.0.11", got)
	}
}

func TestBalancer_endsConnectionsToRemovedBackends(t *testing.T) {
	for _, last := range []string{"ready", "leaving"} {
		t.Run(last, func(t *testing.T) {
			s := newBalancerLab(t)
			s.set([]string{"10.0.0.11"}, nil)
			gone, udp := s.mustDial("tcp", vip+":80"), s.mustDial("udp", vip+":80")
			mustAsk(t, gone)
			mustAsk(t, udp)
			s.set([]string{"10.0.0.12"}, []string{"10.0.0.11"})
			stays := s.mustDial("tcp", vip+":80")
			mustAsk(t, stays)
			if last == "ready" {
				s.set([]string{"10.0.0.11", "10.0.0.12"}, nil)
			}
			mustAsk(t, gone)

			s.set([]string{"10.0.0.12"}, nil)
			gone.SetReadDeadline(time.Now().Add(5 * time.Second))
			if _, err := gone.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNABORTED) {
				t.Errorf("reading from a removed backend: got error %v, want ECONNABORTED", err)
			}
			if got := mustAsk(t, stays); got != "10.0.0.12" {
				t.Errorf("the connection to the other backend moved to %s", got)
			}
			if got := mustAsk(t, udp); got != "10.0.0.12" {
				t.Errorf("the next datagram went to %s, want 10.0.0.12", got)
			}
		})
	}
}

// Many programs use IPv6 sockets for IPv4, too.
func TestBalancer_endsConnectionsOfMappedSockets(t *testing.T) {
	s := newBalancerLab(t)
	s.set([]string{"10.0.0.11"}, nil)
	var conn net.Conn
	s.in(func() {
		fd, err := syscall.Socket(syscall.AF_INET6, syscall.SOCK_STREAM, 0)
		if err != nil {
			t.Error(err)
			return
		}
		file := os.NewFile(uintptr(fd), "mapped")
		defer file.Close()
		to := netip.AddrFrom16(netip.MustParseAddr(vip).As16())
		if err := syscall.Connect(fd, &syscall.SockaddrInet6{Port: 80, Addr: to.As16()}); err != nil {
			t.Error(err)
			return
		}
		if conn, err = net.FileConn(file); err != nil {
			t.Error(err)
		}
	})
	if t.Failed() {
		return
	}
	defer conn.Close()
	mustAsk(t, conn)
	s.set([]string{"10.0.0.12"}, nil)
	if _, _, err := ask(conn); !errors.Is(err, syscall.ECONNABORTED) {
		t.Errorf("a connection to a removed backend: got error %v, want ECONNABORTED", err)
	}
}

func TestBalancer_refusesAtOnceWithoutBackend(t *testing.T) {
	s := newBalancerLab(t)
	s.set(nil, nil)
	start := time.Now()
	if _, err := s.dial("tcp", vip+":80"); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("tcp: got error %v, want ECONNREFUSED", err)
	}
	if _, _, err := s.askNew("udp", vip+":80"); !errors.Is(err, syscall.EPERM) && !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("udp: got error %v, want EPERM or ECONNREFUSED", err)
	}
	if took := time.Since(start); took > 500*time.Millisecond {
		t.Errorf("the refusals took %v, want at most 500ms", took)
	}
	s.set([]string{"10.0.0.11"}, nil)
	if got, _, err := s.askNew("tcp", vip+":80"); err != nil || got != "10.0.0.11" {
		t.Errorf("after a backend was added: got %q, %v; want 10.0.0.11", got, err)
	}
}

func TestBalancer_takesOverTheTableOfAnEarlierProcess(t *testing.T) {
	s := newBalancerLab(t)
	s.set([]string{"10.0.0.11", "10.0.0.12"}, []string{"10.0.0.13"})
	conn := s.mustDial("tcp", vip+":80")
	was := mustAsk(t, conn)
	if err := s.balancer.RedirectDNS(40054); err != nil {
		t.Fatal(err)
	}

	second := s.balance()
	want := Backends{addrs([]string{"10.0.0.11", "10.0.0.12"}), addrs([]string{"10.0.0.13"})}
	if got := second.current[netip.MustParseAddr(vip)]; len(second.current) != 1 || !got.equal(want) {
		t.Fatalf("got the backends %v from the existing table, want %v", second.current, want)
	}
	if got := mustAsk(t, conn); got != was {
		t.Errorf("the open connection moved from %s to %s", was, got)
	}
	s.balancer = second
	s.set([]string{"10.0.0.13"}, nil)
	if got, _, err := s.askNew("tcp", vip+":80"); err != nil || got != "10.0.0.13" {
		t.Errorf("a new connection reached %q (%v), want 10.0.0.13", got, err)
	}
	if _, _, err := ask(conn); !errors.Is(err, syscall.ECONNABORTED) {
		t.Errorf("a connection to a removed backend: got error %v, want ECONNABORTED", err)
	}
	if err := second.Set(nil); err != nil {
		t.Fatal(err)
	}
	if third := s.balance(); len(third.current) != 0 {
		t.Errorf("backends remain after their removal: %v", third.current)
	}
}

func TestBalancer_balancesIPv6(t *testing.T) {
	s := newBalancerLab(t)
	six := netip.MustParseAddr("fd00::100")
	set := func(ready ...string) {
		if err := s.balancer.Set(map[netip.Addr]Backends{six: {Ready: addrs(ready)}}); err != nil {
			t.Fatal(err)
		}
	}
	set("fd00::11", "fd00::12")
	count := map[string]int{}
	for range 60 {
		name, _, err := s.askNew("tcp", "[fd00::100]:80")
		if err != nil {
			t.Fatal(err)
		}
		count[name]++
	}
	if count["fd00::11"] < 10 || count["fd00::12"] < 10 {
		t.Errorf("connections per backend: got %v, want at least 10 for each of two", count)
	}
	set("fd00::11")
	conn := s.mustDial("tcp", "[fd00::100]:80")
	mustAsk(t, conn)
	s.balancer.Close()
	s.balancer = s.balance()
	set()
	if _, _, err := ask(conn); !errors.Is(err, syscall.ECONNABORTED) {
		t.Errorf("a connection to a removed backend: got error %v, want ECONNABORTED", err)
	}
	if _, err := s.dial("tcp", "[fd00::100]:80"); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a connection without backends: got error %v, want ECONNREFUSED", err)
	}
}

func TestBalancer_forwardsPingToABackend(t *testing.T) {
	s := newBalancerLab(t)
	s.set([]string{"10.0.0.12"}, nil)
	var conn net.Conn
	var err error
	s.in(func() { conn, err = net.Dial("ip4:icmp", vip) })
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	echo, err := (&icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{ID: 7, Seq: 1, Data: []byte("skep")}}).Marshal(nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write(echo); err != nil {
		t.Fatal(err)
	}
	conn.SetReadDeadline(time.Now().Add(5 * time.Second))
	if _, err := conn.Read(make([]byte, 100)); err != nil {
		t.Errorf("no response to a ping of %s: %v", vip, err)
	}
}

// A connection that is made while the table changes must find a backend, too.
func TestBalancer_isNeverWithoutBackendsWhileTheyChange(t *testing.T) {
	s := newBalancerLab(t)
	s.set([]string{"10.0.0.11"}, nil)
	done := make(chan error)
	stop := make(chan struct{})
	go func() {
		for {
			select {
			case <-stop:
				done <- nil
				return
			default:
			}
			start := time.Now()
			if _, _, err := s.askNew("udp", vip+":80"); err != nil {
				done <- err
				return
			}
			if time.Since(start) > 900*time.Millisecond {
				done <- errors.New("an answer took as long as a repeated question")
				return
			}
		}
	}()
	all := []string{"10.0.0.11", "10.0.0.12", "10.0.0.13"}
	for i := range 2000 {
		s.set(all[:i%3+1], all[i%3+1:])
	}
	close(stop)
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestBalancer_createsItsTableAgainAfterItWasDeleted(t *testing.T) {
	s := newBalancerLab(t)
	s.set([]string{"10.0.0.11"}, nil)
	other, err := nftables.New(nftables.WithNetNSFd(int(s.ns)))
	if err != nil {
		t.Fatal(err)
	}
	other.DelTable(&nftables.Table{Name: tableName, Family: nftables.TableFamilyIPv4})
	if err := other.Flush(); err != nil {
		t.Fatal(err)
	}
	now := map[netip.Addr]Backends{netip.MustParseAddr(vip): {Ready: addrs([]string{"10.0.0.12"})}}
	if err := s.balancer.Set(now); err == nil {
		t.Error("Set succeeded although the table was deleted")
	}
	if err := s.balancer.Set(now); err != nil {
		t.Fatal(err)
	}
	if got, _, err := s.askNew("tcp", vip+":80"); err != nil || got != "10.0.0.12" {
		t.Errorf("a new connection reached %q (%v), want 10.0.0.12", got, err)
	}
}

// nft aborts on tables that it cannot express, and then hides those of other programs too.
func TestTables_canBeListedByNFT(t *testing.T) {
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("nft is not installed")
	}
	h, s := newGateLab(t), newBalancerLab(t)
	h.publish(t, PortTargets{Outside: []Target{target("172.20.0.2:80"), remote("10.9.0.2:80"), target("[fd20::2]:80")}})
	if err := s.balancer.RedirectDNS(40054); err != nil {
		t.Fatal(err)
	}
	err := s.balancer.Set(map[netip.Addr]Backends{
		netip.MustParseAddr(vip):         {Ready: addrs([]string{"10.0.0.11", "10.0.0.12"})},
		netip.MustParseAddr("fd00::100"): {},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, room := range []*testNamespace{h.node, s.testNamespace} {
		room.in(func() {
			if out, err := exec.Command("nft", "list", "ruleset").CombinedOutput(); err != nil {
				t.Errorf("nft list ruleset: %v\n%s", err, out)
			}
		})
	}
}

// Names and addresses are at their longest here, so that the messages to the
// kernel are, too.
func TestBalancer_loadsManyServices(t *testing.T) {
	r := newTestNamespace(t)
	at := func(net byte, i int) netip.Addr {
		return netip.AddrFrom16([16]byte{0: 0xfd, 1: net, 14: byte(i >> 8), 15: byte(i)})
	}
	all := map[netip.Addr]Backends{}
	for i := range 3000 {
		var backends Backends
		for k := range 10 {
			backends.Ready = append(backends.Ready, at(byte(k+1), i))
		}
		all[at(0, i)] = backends
	}
	var large Backends
	for i := range 1000 {
		large.Ready = append(large.Ready, at(100, i))
	}
	all[at(99, 0)] = large
	if err := r.balance().Set(all); err != nil {
		t.Fatal(err)
	}
	found := r.balance().current
	if got := found[at(99, 0)]; len(got.Ready) != maxSlots || len(got.Leaving) != 1000 {
		t.Errorf("the large service has %d slots and %d known backends, want %d and 1000", len(got.Ready), len(got.Leaving), maxSlots)
	}
	delete(all, at(99, 0))
	delete(found, at(99, 0))
	if !maps.EqualFunc(found, all, Backends.equal) {
		t.Errorf("got %d services from the existing table, which differ from those that were set", len(found))
	}
}
