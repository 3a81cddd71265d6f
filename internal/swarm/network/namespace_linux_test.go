package network

import (
	"errors"
	"net"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/skep/skep/internal/swarm/network/loadbalancer"
)

// newNamespaceWithOnePort returns a network namespace in which all clients get the same source port.
func newNamespaceWithOnePort(t *testing.T) netns.NsHandle {
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	var ns netns.NsHandle
	created := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with this goroutine
		var err error
		ns, err = netns.New()
		if err == nil {
			err = errors.Join(
				netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}),
				os.WriteFile("/proc/sys/net/ipv4/ip_local_port_range", []byte("40000 40000"), 0o600),
			)
		}
		created <- err
	}()
	must(t, <-created)
	t.Cleanup(func() { _ = ns.Close() })
	return ns
}

// answerWithName answers each datagram to an address with the name of the server.
func answerWithName(t *testing.T, ns netns.NsHandle, address, name string) {
	var server net.PacketConn
	must(t, inNamespace(ns, func() (err error) {
		server, err = net.ListenPacket("udp4", address)
		return err
	}))
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			_, from, err := server.ReadFrom(make([]byte, 64))
			if err != nil {
				return
			}
			_, _ = server.WriteTo([]byte(name), from) // else the client's read fails
		}
	}()
	t.Cleanup(func() {
		_ = server.Close()
		<-done
	})
}

func TestDialEngineDNS_sharesNoFlowWithTheContainersQueries(t *testing.T) {
	for _, order := range [][]string{{"skep", "engine"}, {"engine", "skep"}} {
		ns := newNamespaceWithOnePort(t)
		answerWithName(t, ns, engineDNS, "engine")
		answerWithName(t, ns, "127.0.0.11:5353", "skep")
		balancer, err := loadbalancer.OpenBalancer(ns)
		must(t, err)
		t.Cleanup(func() { _ = balancer.Close() })
		must(t, balancer.RedirectDNS(5353))

		for _, want := range order {
			var conn net.Conn
			if want == "engine" {
				conn, err = dialEngineDNS(t.Context(), ns, "udp")
			} else {
				err = inNamespace(ns, func() (err error) {
					conn, err = net.Dial("udp4", engineDNS)
					return err
				})
			}
			must(t, err)
			if got := serverName(t, conn); got != want {
				t.Errorf("in the order %v, the query for %s has reached %s", order, want, got)
			}
		}
	}
}

// serverName asks a server of answerWithName, and closes conn.
func serverName(t *testing.T, conn net.Conn) string {
	defer conn.Close()
	must(t, conn.SetDeadline(time.Now().Add(10*time.Second)))
	_, err := conn.Write([]byte("?"))
	must(t, err)
	name := make([]byte, 64)
	n, err := conn.Read(name)
	must(t, err)
	return string(name[:n])
}
