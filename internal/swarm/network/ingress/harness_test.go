package ingress_test

import (
	"context"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/network/ingress"
)

// testTimeout fails tests that hang. It says nothing about speed.
const testTimeout = time.Minute

var (
	tcp = ingress.Port{Network: "tcp"}
	udp = ingress.Port{Network: "udp"}
)

// start runs an Ingress until the test ends or end is called.
func start(t *testing.T, cfg ingress.Config) (i *ingress.Ingress, end func()) {
	t.Helper()
	i = ingress.New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- i.Run(ctx) }()
	ended := false
	end = func() {
		if ended {
			return
		}
		ended = true
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	}
	t.Cleanup(end)
	return i, end
}

// task returns a task of the service web that listens on one port.
func task(id string, at ingress.Port, addr net.Addr) ingress.Task {
	return ingress.Task{ID: id, Service: "web", Ports: map[ingress.Port]netip.AddrPort{at: netip.MustParseAddrPort(addr.String())}}
}

// server returns a task's listener. The test accepts its connections.
func server(t *testing.T) *net.TCPListener {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	must(t, l.SetDeadline(time.Now().Add(testTimeout)))
	return l
}

// dial connects to an open port of the node.
func dial(t *testing.T, i *ingress.Ingress, at ingress.Port) net.Conn {
	t.Helper()
	addr := i.ListenAddr(at)
	if addr == nil {
		t.Fatalf("the port %v is closed", at)
	}
	_, number, err := net.SplitHostPort(addr.String())
	must(t, err)
	c, err := net.Dial(at.Network, net.JoinHostPort("127.0.0.1", number))
	must(t, err)
	t.Cleanup(func() { c.Close() })
	must(t, c.SetDeadline(time.Now().Add(testTimeout)))
	return c
}

func accept(t *testing.T, l *net.TCPListener) *net.TCPConn {
	t.Helper()
	c, err := l.AcceptTCP()
	must(t, err)
	t.Cleanup(func() { c.Close() })
	must(t, c.SetDeadline(time.Now().Add(testTimeout)))
	return c
}

func write(t *testing.T, c io.Writer, words string) {
	t.Helper()
	_, err := io.WriteString(c, words)
	must(t, err)
}

// expectRead reads exactly this text, and leaves the rest.
func expectRead(t *testing.T, c io.Reader, words string) {
	t.Helper()
	got := make([]byte, len(words))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != words {
		t.Fatalf("read %q, %v; want %q", got, err, words)
	}
}

// expectEOF expects the end of the connection without further data.
func expectEOF(t *testing.T, c io.Reader) {
	t.Helper()
	if rest, err := io.ReadAll(c); err != nil || len(rest) > 0 {
		t.Fatalf("read %q, %v; want EOF", rest, err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
