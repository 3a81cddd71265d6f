package loadbalancer

import (
	"context"
	"net"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

const question = "127.0.0.11:53"

// dockerResolver stands in for Docker's: a server on another port, and the rules
// by which Docker redirects queries there.
func (r *testNamespace) dockerResolver() {
	r.t.Helper()
	for _, protocol := range []string{"udp", "tcp"} {
		r.serve(protocol, "127.0.0.11:40053", "docker")
		r.in(func() {
			rule := []string{"-w", "-t", "nat", "-A", "OUTPUT", "-d", "127.0.0.11/32", "-p", protocol, "--dport", "53",
				"-j", "DNAT", "--to-destination", "127.0.0.11:40053"}
			if out, err := exec.Command("iptables", rule...).CombinedOutput(); err != nil {
				r.t.Errorf("iptables: %v\n%s", err, out)
			}
		})
	}
}

func TestBalancer_redirectsDNSQueriesFromDocker(t *testing.T) {
	if _, err := exec.LookPath("iptables"); err != nil {
		t.Skip("Docker's rules need iptables")
	}
	r := newTestNamespace(t)
	r.dockerResolver()
	for _, protocol := range []string{"udp", "tcp"} {
		r.serve(protocol, "127.0.0.11:40054", "skep")
	}
	b := r.balance()
	client := r.mustDial("udp", question)

	answers := func(want string) {
		t.Helper()
		if got := mustAsk(t, client); got != want {
			t.Errorf("a client that asks again reaches %s, want %s", got, want)
		}
		for _, protocol := range []string{"udp", "tcp"} {
			if got, _, err := r.askNew(protocol, question); err != nil || got != want {
				t.Errorf("%s reaches %q (%v), want %s", protocol, got, err, want)
			}
			if got := r.askMarked(protocol); got != "docker" {
				t.Errorf("%s with the mark reaches %s, want docker", protocol, got)
			}
		}
	}
	answers("docker")
	for _, port := range []uint16{40054, 40054, 0} {
		if err := b.RedirectDNS(port); err != nil {
			t.Fatal(err)
		}
		answers(map[bool]string{true: "skep", false: "docker"}[port != 0])
	}
}

// askMarked sends a query as skep's DNS server does when it forwards one.
func (r *testNamespace) askMarked(protocol string) string {
	r.t.Helper()
	var conn net.Conn
	var err error
	r.in(func() {
		dialer := net.Dialer{Timeout: 5 * time.Second, Control: func(_, _ string, c syscall.RawConn) error {
			var failed error
			err := c.Control(func(fd uintptr) {
				failed = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_MARK, MarkDirect)
			})
			if err != nil {
				return err
			}
			return failed
		}}
		conn, err = dialer.DialContext(context.Background(), protocol, question)
	})
	if err != nil {
		r.t.Fatal(err)
	}
	defer conn.Close()
	name, _, err := ask(conn)
	if err != nil {
		r.t.Fatal(err)
	}
	return name
}
