package pathprobe

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// Tunnel carries probes on a VXLAN port, which it shares with the swarm's networks.
//
// Its VXLAN device is alone in a network namespace that ends with this process. The device has no remote
// address, so whatever else arrives there reaches nothing, and gets no answer from the kernel.
type Tunnel struct {
	port    uint16
	links   *netlink.Handle // in the namespace
	device  netlink.Link
	in, out *net.UDPConn
}

const (
	// bufferSize holds the probes of all peers while this process waits for a processor, and those that the
	// kernel queues for dead peers.
	bufferSize = 4 << 20
	// sendTimeout keeps a full buffer from blocking a sender.
	sendTimeout = 100 * time.Millisecond
)

// OpenTunnel opens a tunnel that sends from local, which may be unspecified, and receives at port.
func OpenTunnel(local netip.Addr, port uint16) (_ *Tunnel, err error) {
	t := &Tunnel{port: port}
	defer func() {
		if err != nil {
			t.Close()
		}
	}()
	ns, err := t.openNamespace()
	if err != nil {
		return nil, fmt.Errorf("create a network namespace: %w", err)
	}
	defer ns.Close()
	if err := t.addDevice(ns, local); err != nil {
		return nil, fmt.Errorf("create a VXLAN device on port %d: %w", port, err)
	}
	if t.out, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(local, 0))); err != nil {
		return nil, err
	}
	// Like VXLAN's packets, probes may be fragmented on their way.
	setOption(t.out, unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_DONT)
	setOption(t.out, unix.SOL_SOCKET, unix.SO_RCVBUF, 0) // never read
	setOption(t.out, unix.SOL_SOCKET, unix.SO_SNDBUF, bufferSize)
	setOption(t.out, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, bufferSize)
	setOption(t.in, unix.SOL_SOCKET, unix.SO_RCVBUF, bufferSize)
	setOption(t.in, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, bufferSize)
	return t, nil
}

// openNamespace creates the namespace, and the sockets in it.
func (t *Tunnel) openNamespace() (netns.NsHandle, error) {
	host, err := netns.GetFromPath("/proc/thread-self/ns/net") // netns.Get needs a locked thread
	if err != nil {
		return netns.None(), err
	}
	defer host.Close()
	runtime.LockOSThread()
	ns, err := netns.New()
	if err == nil {
		t.links, err = netlink.NewHandle(unix.NETLINK_ROUTE)
	}
	if err == nil {
		t.in, err = net.ListenUDP("udp4", &net.UDPAddr{Port: innerPort})
	}
	if back := netns.Set(host); back != nil {
		err = errors.Join(err, back) // the thread stays locked, and ends with its goroutine
	} else {
		runtime.UnlockOSThread()
	}
	if err != nil && ns.IsOpen() {
		_ = ns.Close()
	}
	return ns, err
}

// addDevice creates the device from the host's namespace, where its UDP socket then is.
func (t *Tunnel) addDevice(ns netns.NsHandle, local netip.Addr) (err error) {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.HardwareAddr, attrs.Namespace = "skep-probe", net.HardwareAddr(innerMAC), netlink.NsFd(ns)
	if err := netlink.LinkAdd(&netlink.Vxlan{
		LinkAttrs: attrs, VxlanId: vni, SrcAddr: local.AsSlice(), Port: int(t.port),
	}); err != nil {
		return err
	}
	if t.device, err = t.links.LinkByName(attrs.Name); err != nil {
		return err
	}
	address := &netlink.Addr{IPNet: &net.IPNet{IP: net.IP(innerAddress), Mask: net.CIDRMask(30, 32)}}
	return errors.Join(t.links.AddrAdd(t.device, address), t.links.LinkSetUp(t.device))
}

// setOption ignores errors: the options only make measurements more exact.
func setOption(conn *net.UDPConn, level, name, value int) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), level, name, value) })
	}
}

// Send sends a packet to the tunnel of another node. One that cannot be sent is lost like any other.
func (t *Tunnel) Send(to netip.Addr, packet []byte) {
	_ = t.out.SetWriteDeadline(time.Now().Add(sendTimeout))
	_, _ = t.out.WriteToUDPAddrPort(encapsulate(packet), netip.AddrPortFrom(to, t.port))
}

// Serve calls receive with each packet, without most of its padding, until the tunnel is closed.
func (t *Tunnel) Serve(receive func(packet []byte)) {
	buffer := make([]byte, 512)
	for {
		n, err := t.in.Read(buffer)
		if err != nil {
			return
		}
		receive(buffer[:n])
	}
}

// Close removes the device and its namespace.
func (t *Tunnel) Close() {
	if t.device != nil {
		_ = t.links.LinkDel(t.device) // the end of the namespace removes it too, but later
	}
	if t.links != nil {
		t.links.Close()
	}
	for _, conn := range []*net.UDPConn{t.in, t.out} {
		if conn != nil {
			_ = conn.Close()
		}
	}
}
