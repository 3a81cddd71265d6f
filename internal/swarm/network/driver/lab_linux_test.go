package driver

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"github.com/docker/go-plugins-helpers/network"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// testNamespace is a network namespace that exists until the end of the test.
type testNamespace struct {
	t     testing.TB
	ns    netns.NsHandle
	links *netlink.Handle
}

func newTestNamespace(t testing.TB) *testNamespace {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	s := &testNamespace{t: t}
	var err error
	onOwnThread(func() { s.ns, err = netns.New() })
	must(t, err)
	s.links, err = netlink.NewHandleAt(s.ns, unix.NETLINK_ROUTE)
	must(t, err)
	t.Cleanup(func() {
		s.links.Close()
		s.ns.Close()
	})
	must(t, s.links.LinkSetUp(s.link("lo")))
	return s
}

// onOwnThread runs do on a thread of its own that ends with it, so that nothing else ever runs
// in the namespace that do enters.
func onOwnThread(do func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		do()
	}()
	<-done
}

// in runs do in the namespace. Sockets that it opens stay in there.
func (s *testNamespace) in(do func() error) {
	s.t.Helper()
	var err error
	onOwnThread(func() {
		if err = netns.Set(s.ns); err == nil {
			err = do()
		}
	})
	must(s.t, err)
}

func (s *testNamespace) link(name string) netlink.Link {
	s.t.Helper()
	link, err := s.links.LinkByName(name)
	must(s.t, err)
	return link
}

func (s *testNamespace) address(link, with string) {
	s.t.Helper()
	a, err := netlink.ParseAddr(with)
	must(s.t, err)
	a.Flags = unix.IFA_F_NODAD
	must(s.t, s.links.AddrAdd(s.link(link), a))
}

// node is a Driver with its machine, and a client that acts as the engine.
type node struct {
	*testNamespace
	*Driver
	cfg    Config
	tunnel netip.Addr
	engine *http.Client
	stop   func() // ends this process of skep
}

// newNode returns a node whose Driver is not started.
func newNode(t testing.TB) *node {
	n := &node{testNamespace: newTestNamespace(t), cfg: Config{Dir: t.TempDir(), RunDir: t.TempDir(), Port: 4799, SealedPort: 4800, Addresses: &swarm{}}}
	t.Cleanup(func() { n.losePower() })
	return n
}

// start starts a Driver, as a new process of skep does.
func (n *node) start() {
	n.t.Helper()
	n.in(func() (err error) {
		n.Driver, err = New(n.cfg)
		return err
	})
	dir, err := os.MkdirTemp("", "skep") // the path of a socket may have 107 bytes
	must(n.t, err)
	l, err := Listen(dir)
	must(n.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := n.Serve(ctx, l); err != nil {
			n.t.Error(err)
		}
	})
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, Name+".sock"))
	}
	n.engine = &http.Client{Transport: &http.Transport{DialContext: dial}}
	n.stop = sync.OnceFunc(func() {
		n.engine.CloseIdleConnections()
		cancel()
		serving.Wait()
		n.Driver.Close()
		os.RemoveAll(dir)
	})
	if n.tunnel.IsValid() {
		must(n.t, n.SetTunnels(n.tunnel, netip.Addr{}))
	}
}

// losePower stops the Driver and removes all that does not survive a reboot.
func (n *node) losePower() {
	n.t.Helper()
	if n.stop != nil {
		n.stop()
	}
	// The kernel removes a namespace some time after its last file, but the next links are created at once.
	if inside, err := netns.GetFromPath(filepath.Join(n.cfg.RunDir, "netns")); err == nil {
		if own, err := netlink.NewHandleAt(inside, unix.NETLINK_ROUTE); err == nil {
			all, err := list(own.LinkList)
			must(n.t, err)
			for _, l := range all {
				_ = own.LinkDel(l) // lo stays
			}
			own.Close()
		}
		inside.Close()
	}
	if err := unix.Unmount(filepath.Join(n.cfg.RunDir, "netns"), unix.MNT_DETACH); err != nil && err != unix.ENOENT && err != unix.EINVAL {
		n.t.Error(err)
	}
	must(n.t, os.RemoveAll(n.cfg.RunDir))
}

// newNodePair returns two started nodes that are connected by a veth pair.
func newNodePair(t testing.TB, mtu int) (a, b *node) {
	a, b = newNode(t), newNode(t)
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU = "eth0", mtu
	must(t, a.links.LinkAdd(&netlink.Veth{LinkAttrs: attrs, PeerName: "eth0", PeerNamespace: netlink.NsFd(int(b.ns)), PeerMTU: uint32(mtu)}))
	for i, n := range []*node{a, b} {
		n.tunnel = netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)})
		n.address("eth0", n.tunnel.String()+"/24")
		must(t, n.links.LinkSetUp(n.link("eth0")))
		n.start()
	}
	return a, b
}

// call sends a plugin request, as the engine does.
func (n *node) call(call string, with, answer any) error {
	n.t.Helper()
	body, err := json.Marshal(with)
	must(n.t, err)
	r, err := n.engine.Post("http://plugin/"+call, "application/json", bytes.NewReader(body))
	must(n.t, err)
	defer r.Body.Close()
	if r.StatusCode != http.StatusOK {
		var failed network.ErrorResponse
		must(n.t, json.NewDecoder(r.Body).Decode(&failed))
		return fmt.Errorf("%s: %s", call, failed.Err)
	}
	if answer == nil {
		answer = new(map[string]any)
	}
	must(n.t, json.NewDecoder(r.Body).Decode(answer))
	return nil
}

func (n *node) create(engineID, id, vni string) {
	n.t.Helper()
	must(n.t, n.call("NetworkDriver.CreateNetwork", created(engineID, id, vni), nil))
}

func created(engineID, id, vni string) *network.CreateNetworkRequest {
	return &network.CreateNetworkRequest{
		NetworkID: engineID, Options: map[string]any{genericOptions: map[string]any{OptionNetwork: id, OptionVNI: vni}},
		IPv4Data: []*network.IPAMData{{Pool: "10.0.0.0/24", Gateway: "10.0.0.1/24"}},
		IPv6Data: []*network.IPAMData{{Pool: "fd00::/64", Gateway: "fd00::1/64"}},
	}
}

// testContainer is a container on a node.
type testContainer struct {
	*testNamespace
	of   *node
	id   string
	four netip.Addr
	six  netip.Addr
}

// run starts a container whose addresses end with last, and configures its interface as the
// engine does.
func (n *node) run(engineID string, last byte) *testContainer {
	n.t.Helper()
	b := &testContainer{testNamespace: newTestNamespace(n.t), of: n, id: fmt.Sprintf("%012d", last), four: netip.AddrFrom4([4]byte{10, 0, 0, last}), six: addrSix(last)}
	var made network.CreateEndpointResponse
	with := &network.EndpointInterface{Address: b.four.String() + "/24", AddressIPv6: b.six.String() + "/64"}
	must(n.t, n.call("NetworkDriver.CreateEndpoint", &network.CreateEndpointRequest{NetworkID: engineID, EndpointID: b.id, Interface: with}, &made))
	var joined network.JoinResponse
	must(n.t, n.call("NetworkDriver.Join", &network.JoinRequest{NetworkID: engineID, EndpointID: b.id, SandboxKey: "/run/docker/netns/" + b.id}, &joined))
	must(n.t, n.links.LinkSetNsFd(n.link(joined.InterfaceName.SrcName), int(b.ns)))
	link := b.link(joined.InterfaceName.SrcName)
	mac, err := net.ParseMAC(made.Interface.MacAddress)
	must(n.t, err)
	must(n.t, b.links.LinkSetName(link, "eth0"))
	must(n.t, b.links.LinkSetHardwareAddr(link, mac))
	b.address("eth0", with.Address)
	b.address("eth0", with.AddressIPv6)
	must(n.t, b.links.LinkSetUp(link))
	return b
}

func (b *testContainer) end(engineID string) {
	b.t.Helper()
	for _, call := range []string{"Leave", "DeleteEndpoint"} {
		must(b.t, b.of.call("NetworkDriver."+call, map[string]string{"NetworkID": engineID, "EndpointID": b.id}, nil))
	}
}

// setNeighbours sets the locations of containers on other nodes.
func (n *node) setNeighbours(id string, others ...*testContainer) {
	n.t.Helper()
	all := map[netip.Addr]Neighbour{}
	for _, b := range others {
		for _, a := range []netip.Addr{b.four, b.six} {
			all[a] = Neighbour{Tunnel: b.of.tunnel, MAC: MACOf([]netip.Addr{b.four, b.six})}
		}
	}
	must(n.t, n.SetNeighbours(id, all))
}

// inside returns the links in skep's own namespace, without lo.
func (n *node) inside() map[string]netlink.Link {
	n.t.Helper()
	if n.kernel.inner == nil { // nothing was made yet
		return nil
	}
	all, err := list(n.kernel.inner.LinkList)
	must(n.t, err)
	found := map[string]netlink.Link{}
	for _, l := range all {
		if name := l.Attrs().Name; name != "lo" {
			found[name] = l
		}
	}
	return found
}

// swarm is an Addresses for tests.
type swarm struct {
	take     func(ctx context.Context, wish netip.Addr) ([]netip.Addr, error)
	known    func(netip.Addr) bool
	mu       sync.Mutex // guards all below
	freed    []netip.Addr
	replaced [][2]netip.Addr // the arguments of Replace
}

func (s *swarm) Take(ctx context.Context, _ string, wish netip.Addr) ([]netip.Addr, error) {
	return s.take(ctx, wish)
}

func (s *swarm) Replace(_ context.Context, _ string, keep, wish netip.Addr) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replaced = append(s.replaced, [2]netip.Addr{keep, wish})
	return nil
}

func (s *swarm) Known(_ string, a netip.Addr) bool { return s.known != nil && s.known(a) }

func (s *swarm) Free(_ string, a netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.freed = append(s.freed, a)
}
