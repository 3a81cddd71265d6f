package wireguard

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/skep/skep/internal/testing/leaktest"
)

const (
	wirePort  = 51820
	vxlanPort = 4790
	wireName  = "skep-wire"
)

func TestMain(m *testing.M) {
	leaktest.Main(m)
}

// host is a node in an unnamed network namespace, which ends with the last handle on it, also
// if the test crashes.
type host struct {
	ns    netns.NsHandle
	links *netlink.Handle
	outer netip.Addr // on its cable to the others
	key   wgtypes.Key
	wire  *Link
	overlay
}

// connect creates hosts, and connects eth0 of each to a bridge in a namespace of its own. All
// can reach each other when it returns.
func connect(t *testing.T, outers ...string) []*host {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("network namespaces need root")
	}
	middle := newHost(t)
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "middle"}}
	must(t, middle.links.LinkAdd(bridge))
	must(t, middle.links.LinkSetUp(bridge))
	var hosts []*host
	for i, outer := range outers {
		h := newHost(t)
		h.outer = netip.MustParseAddr(outer)
		end := fmt.Sprint("port", i)
		must(t, middle.links.LinkAdd(&netlink.Veth{
			LinkAttrs: netlink.LinkAttrs{Name: end, MasterIndex: bridge.Index},
			PeerName:  "eth0", PeerNamespace: netlink.NsFd(h.ns),
		}))
		port, err := middle.links.LinkByName(end)
		must(t, err)
		must(t, middle.links.LinkSetUp(port))
		h.up(t, "eth0", outer)
		for _, other := range hosts {
			if !h.ask(t, other.echo(t, other.outer), "hello", soon) {
				t.Fatalf("no response from %s to %s", other.outer, outer)
			}
		}
		hosts = append(hosts, h)
	}
	return hosts
}

func newHost(t *testing.T) *host {
	t.Helper()
	h := &host{key: newKey(t)}
	made := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocked: see inside
		var err error
		h.ns, err = netns.New()
		made <- err
	}()
	must(t, <-made)
	t.Cleanup(func() { h.ns.Close() })
	must(t, inside(h.ns, func() (err error) {
		h.links, err = netlink.NewHandle(unix.NETLINK_ROUTE)
		return err
	}))
	t.Cleanup(h.links.Close)
	h.up(t, "lo", "")
	return h
}

func (h *host) up(t *testing.T, name, address string) {
	t.Helper()
	link, err := h.links.LinkByName(name)
	must(t, err)
	if address != "" {
		bits := "/24"
		if netip.MustParseAddr(address).Is6() {
			bits = "/64"
		}
		a, err := netlink.ParseAddr(address + bits)
		must(t, err)
		if a.IP.To4() == nil {
			a.Flags = unix.IFA_F_NODAD
		}
		must(t, h.links.AddrAdd(link, a))
	}
	must(t, h.links.LinkSetUp(link))
}

// open gives the host its Link, without peers.
func (h *host) open(t *testing.T) {
	t.Helper()
	var err error
	h.wire, err = Open(h.ns, Config{Name: wireName, Port: wirePort, Key: h.key, Logger: slog.Default()})
	must(t, err)
	t.Cleanup(func() { h.wire.Close() })
}

func (h *host) inner() netip.Addr { return AddressOf(h.key.PublicKey()) }

func (h *host) peer() Peer {
	return Peer{Key: h.key.PublicKey(), Endpoint: netip.AddrPortFrom(h.outer, wirePort)}
}

// connectPeers opens the Links of all hosts, makes them peers, and waits for their sessions.
func connectPeers(t *testing.T, hosts []*host) {
	t.Helper()
	var all []Peer
	for _, h := range hosts {
		h.open(t)
		all = append(all, h.peer())
	}
	for _, h := range hosts {
		must(t, h.wire.SetPeers(all))
	}
	// Packets sent at this very moment could make both ends begin, see handshakes. On a busy
	// machine that can happen all the same; then only packets make them try again.
	for end := time.Now().Add(2 * handshakeDelay); time.Now().Before(end); pass(handshakeDelay / 100) {
		met := 0
		for _, h := range hosts {
			met += h.sessions(t)
		}
		if met == len(hosts)*(len(hosts)-1) {
			return
		}
	}
	for i, h := range hosts {
		for _, other := range hosts[:i] {
			if !h.ask(t, other.echo(t, other.inner()), secret, soon) {
				t.Fatalf("no connection between %s and %s", h.outer, other.outer)
			}
		}
	}
}

// sessions counts the peers that a handshake was made with.
func (h *host) sessions(t *testing.T) (n int) {
	t.Helper()
	switch tunnel := h.wire.tunnel.(type) {
	case *kernelTunnel:
		device, err := tunnel.client.Device(wireName)
		must(t, err)
		for _, p := range device.Peers {
			if !p.LastHandshakeTime.IsZero() {
				n++
			}
		}
	case *userspaceTunnel:
		text, err := tunnel.device.IpcGet()
		must(t, err)
		const field = "last_handshake_time_sec="
		n = strings.Count(text, field) - strings.Count(text, field+"0\n")
	}
	return n
}

// echo answers packets at an address of the host until the test ends.
func (h *host) echo(t *testing.T, address netip.Addr) netip.AddrPort {
	t.Helper()
	return h.echoAt(t, netip.AddrPortFrom(address, 0))
}

func (h *host) echoAt(t *testing.T, at netip.AddrPort) netip.AddrPort {
	t.Helper()
	socket := h.listen(t, at)
	ended := make(chan struct{})
	t.Cleanup(func() { socket.Close(); <-ended })
	go func() {
		defer close(ended)
		packet := make([]byte, 1<<16)
		for {
			n, from, err := socket.ReadFromUDPAddrPort(packet)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err == nil {
				_, _ = socket.WriteToUDPAddrPort(packet[:n], from)
			}
		}
	}()
	return socket.LocalAddr().(*net.UDPAddr).AddrPort()
}

func (h *host) listen(t *testing.T, at netip.AddrPort) *net.UDPConn {
	t.Helper()
	var socket *net.UDPConn
	must(t, inside(h.ns, func() (err error) {
		socket, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(at))
		return err
	}))
	t.Cleanup(func() { socket.Close() })
	return socket
}

// ask sends text until it comes back, and says whether it did within limit.
func (h *host) ask(t *testing.T, to netip.AddrPort, text string, limit time.Duration) bool {
	t.Helper()
	from := netip.IPv6Unspecified()
	if to.Addr().Is4() {
		from = netip.IPv4Unspecified()
	}
	socket := h.listen(t, netip.AddrPortFrom(from, 0))
	defer socket.Close()
	answer := make([]byte, 1<<16)
	for end := time.Now().Add(limit); time.Now().Before(end); {
		_, _ = socket.WriteToUDPAddrPort([]byte(text), to)
		must(t, socket.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
		if n, _, err := socket.ReadFromUDPAddrPort(answer); err == nil && string(answer[:n]) == text {
			return true
		}
	}
	return false
}

// send transfers size bytes over TCP to an address of the other host, and returns the rate in
// Gbit/s.
func send(t *testing.T, from, to *host, address netip.Addr, size int) float64 {
	t.Helper()
	var listener net.Listener
	must(t, inside(to.ns, func() (err error) {
		listener, err = net.Listen("tcp", netip.AddrPortFrom(address, 0).String())
		return err
	}))
	defer listener.Close()
	received := make(chan int64, 1)
	go func() {
		var n int64
		if c, err := listener.Accept(); err == nil {
			n, _ = io.Copy(io.Discard, c)
			c.Close()
		}
		received <- n
	}()
	var c net.Conn
	must(t, inside(from.ns, func() (err error) {
		c, err = net.DialTimeout("tcp", listener.Addr().String(), soon)
		return err
	}))
	start := time.Now()
	var err error
	block := make([]byte, 128<<10)
	for left := size; left > 0 && err == nil; left -= len(block) {
		_, err = c.Write(block[:min(left, len(block))])
	}
	c.Close()
	if n := <-received; err != nil || n != int64(size) {
		t.Fatalf("%d of %d bytes arrived: %v", n, size, err)
	}
	return float64(size) * 8 / time.Since(start).Seconds() / 1e9
}

// tap captures all frames on the host's eth0.
type tap struct{ socket int }

func (h *host) tap(t *testing.T) *tap {
	t.Helper()
	link, err := h.links.LinkByName("eth0")
	must(t, err)
	all := uint16(unix.ETH_P_ALL)>>8 | uint16(unix.ETH_P_ALL&0xff)<<8
	w := &tap{}
	must(t, inside(h.ns, func() (err error) {
		w.socket, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(all))
		return err
	}))
	t.Cleanup(func() { unix.Close(w.socket) })
	must(t, unix.SetsockoptInt(w.socket, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 64<<20))
	must(t, unix.Bind(w.socket, &unix.SockaddrLinklayer{Protocol: all, Ifindex: link.Attrs().Index}))
	return w
}

type frames struct {
	all, readable int // readable ones contain secret
	longest       int // in bytes
}

// seen counts the frames that have passed since the last call.
func (w *tap) seen(t *testing.T) (f frames) {
	t.Helper()
	frame := make([]byte, 1<<17)
	for {
		n, _, err := unix.Recvfrom(w.socket, frame, 0)
		if errors.Is(err, unix.EAGAIN) {
			return f
		}
		must(t, err)
		f.all++
		f.longest = max(f.longest, n)
		if bytes.Contains(frame[:n], []byte(secret)) {
			f.readable++
		}
	}
}

func newKey(t *testing.T) wgtypes.Key {
	t.Helper()
	key, err := wgtypes.GeneratePrivateKey()
	must(t, err)
	return key
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
