package loadbalancer

import (
	"bufio"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

// testNamespace is a network namespace that exists until the end of the test.
type testNamespace struct {
	t  testing.TB
	ns netns.NsHandle
}

func newTestNamespace(t testing.TB) *testNamespace {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	r := &testNamespace{t: t}
	onOwnThread(func() {
		var err error
		if r.ns, err = netns.New(); err != nil {
			t.Errorf("new network namespace: %v", err)
		}
	})
	if t.Failed() {
		t.FailNow()
	}
	t.Cleanup(func() { r.ns.Close() })
	r.links(func(h *netlink.Handle) error {
		lo, err := h.LinkByName("lo")
		if err != nil {
			return err
		}
		return h.LinkSetUp(lo)
	})
	return r
}

// onOwnThread runs do in a thread of its own, which ends with it, so that nothing else
// ever runs in the namespace that do enters.
func onOwnThread(do func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		do()
	}()
	<-done
}

// in runs do in the namespace. Sockets made there stay there.
func (r *testNamespace) in(do func()) {
	r.t.Helper()
	onOwnThread(func() {
		if err := netns.Set(r.ns); err != nil {
			r.t.Errorf("enter network namespace: %v", err)
			return
		}
		do()
	})
}

func (r *testNamespace) links(do func(*netlink.Handle) error) {
	r.t.Helper()
	h, err := netlink.NewHandleAt(r.ns)
	if err == nil {
		defer h.Close()
		err = do(h)
	}
	if err != nil {
		r.t.Fatalf("set up links: %v", err)
	}
}

// sysctl writes a setting of the namespace.
func (r *testNamespace) sysctl(path, value string) {
	r.t.Helper()
	r.in(func() {
		if err := os.WriteFile("/proc/sys/net/"+path, []byte(value), 0o644); err != nil {
			r.t.Errorf("sysctl %s: %v", path, err)
		}
	})
}

// connect connects two namespaces by a veth pair; each end gets its name and addresses.
func connect(a *testNamespace, aName string, aAddrs []string, b *testNamespace, bName string, bAddrs []string) {
	a.t.Helper()
	a.links(func(h *netlink.Handle) error {
		return h.LinkAdd(&netlink.Veth{
			LinkAttrs: netlink.LinkAttrs{Name: aName}, PeerName: bName, PeerNamespace: netlink.NsFd(b.ns),
		})
	})
	a.configure(aName, aAddrs)
	b.configure(bName, bAddrs)
}

func (r *testNamespace) configure(link string, addrs []string) {
	r.t.Helper()
	r.links(func(h *netlink.Handle) error {
		l, err := h.LinkByName(link)
		if err != nil {
			return err
		}
		for _, a := range addrs {
			addr, err := netlink.ParseAddr(a)
			if err != nil {
				return err
			}
			addr.Flags = 0x02 // IFA_F_NODAD: usable at once
			if err := h.AddrAdd(l, addr); err != nil {
				return fmt.Errorf("address %s: %w", a, err)
			}
		}
		return h.LinkSetUp(l)
	})
}

// route adds a default route.
func (r *testNamespace) route(gateway string) {
	r.t.Helper()
	r.links(func(h *netlink.Handle) error {
		return h.RouteAdd(&netlink.Route{Gw: net.ParseIP(gateway)})
	})
}

// serve answers each line, or datagram, with the name and the client's address,
// for as long as the connection or the test lasts.
func (r *testNamespace) serve(network, addr, name string) {
	r.t.Helper()
	r.in(func() {
		if network == "udp" {
			conn, err := net.ListenPacket(network, addr)
			if err != nil {
				r.t.Errorf("listen: %v", err)
				return
			}
			r.t.Cleanup(func() { conn.Close() })
			go func() {
				buffer := make([]byte, 1500)
				for {
					_, from, err := conn.ReadFrom(buffer)
					if err != nil {
						return
					}
					conn.WriteTo([]byte(answer(name, from)), from)
				}
			}()
			return
		}
		listener, err := net.Listen(network, addr)
		if err != nil {
			r.t.Errorf("listen: %v", err)
			return
		}
		r.t.Cleanup(func() { listener.Close() })
		go func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				go func() {
					defer conn.Close()
					for lines := bufio.NewScanner(conn); lines.Scan(); {
						fmt.Fprint(conn, answer(name, conn.RemoteAddr()))
					}
				}()
			}
		}()
	})
}

func answer(name string, from net.Addr) string {
	return name + " " + netip.MustParseAddrPort(from.String()).Addr().String() + "\n"
}

// dial connects from the namespace.
func (r *testNamespace) dial(network, addr string) (net.Conn, error) {
	var conn net.Conn
	var err error
	r.in(func() {
		conn, err = (&net.Dialer{Timeout: 5 * time.Second}).Dial(network, addr)
	})
	return conn, err
}

func (r *testNamespace) mustDial(network, addr string) net.Conn {
	r.t.Helper()
	conn, err := r.dial(network, addr)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { conn.Close() })
	return conn
}

// ask returns the name of the server on a connection, and the client's address that it sees.
func ask(conn net.Conn) (name, client string, err error) {
	conn.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := fmt.Fprintln(conn, "who"); err != nil {
		return "", "", err
	}
	buffer := make([]byte, 1500)
	n, err := conn.Read(buffer)
	if err != nil {
		return "", "", err
	}
	_, err = fmt.Sscan(string(buffer[:n]), &name, &client)
	return name, client, err
}

func mustAsk(t *testing.T, conn net.Conn) string {
	t.Helper()
	name, _, err := ask(conn)
	if err != nil {
		t.Fatal(err)
	}
	return name
}

// askNew sends a request over a new connection.
func (r *testNamespace) askNew(network, addr string) (name, client string, err error) {
	conn, err := r.dial(network, addr)
	if err != nil {
		return "", "", err
	}
	defer conn.Close()
	return ask(conn)
}
