package network

import (
	"context"
	"errors"
	"net"
	"runtime"
	"syscall"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/swarm/network/loadbalancer"
)

const (
	// engineDNS is the engine's DNS server in each container.
	engineDNS = "127.0.0.11:53"
	// dnsAddress is the same address with any free port: port 53 may be used by the
	// container's own DNS server.
	dnsAddress = "127.0.0.11:0"
	// forwarderIP is the source of the queries that skep forwards. It differs from that of the container's own,
	// because the kernel remembers the server of each source port for 30 seconds or more: a query of the container
	// would reach the engine's server, or a forwarded one would come back to skep's.
	forwarderIP = "127.0.11.1"
)

// inNamespace calls do in another network namespace. Sockets that it opens stay in there.
func inNamespace(ns netns.NsHandle, do func() error) error {
	runtime.LockOSThread()
	before, err := netns.Get()
	if err != nil {
		runtime.UnlockOSThread()
		return err
	}
	defer before.Close()
	if err := netns.Set(ns); err != nil {
		runtime.UnlockOSThread()
		return err
	}
	err = do()
	if back := netns.Set(before); back != nil {
		return errors.Join(err, back) // the thread stays locked, and ends with its goroutine
	}
	runtime.UnlockOSThread()
	return err
}

// listenDNS opens a UDP and a TCP socket on the same port.
func listenDNS(ns netns.NsHandle) (udp net.PacketConn, tcp net.Listener, err error) {
	// The namespace may be so new that it has no addresses yet.
	cfg := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error { return setSockopt(c, unix.SOL_IP, unix.IP_FREEBIND, 1) }}
	err = inNamespace(ns, func() (err error) {
		for range 10 { // the port may be in use for TCP
			if udp, err = cfg.ListenPacket(context.Background(), "udp4", dnsAddress); err != nil {
				return err
			}
			if tcp, err = cfg.Listen(context.Background(), "tcp4", udp.LocalAddr().String()); err == nil {
				break
			}
			udp.Close()
		}
		return err
	})
	return udp, tcp, err
}

// dialEngineDNS connects to the engine's DNS server in a container.
func dialEngineDNS(ctx context.Context, ns netns.NsHandle, network string) (conn net.Conn, err error) {
	dialer := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return setSockopt(c, unix.SOL_SOCKET, unix.SO_MARK, loadbalancer.MarkDirect)
	}}
	dialer.LocalAddr = &net.UDPAddr{IP: net.ParseIP(forwarderIP)}
	if network == "tcp" {
		dialer.LocalAddr = &net.TCPAddr{IP: net.ParseIP(forwarderIP)}
	}
	err = inNamespace(ns, func() (err error) {
		conn, err = dialer.DialContext(ctx, network+"4", engineDNS)
		return err
	})
	return conn, err
}

func setSockopt(c syscall.RawConn, level, name, value int) error {
	var failed error
	if err := c.Control(func(fd uintptr) { failed = unix.SetsockoptInt(int(fd), level, name, value) }); err != nil {
		return err
	}
	return failed
}
