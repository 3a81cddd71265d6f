package loadbalancer

import (
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/mdlayher/netlink"
	"github.com/ti-mo/conntrack"
	"golang.org/x/sys/unix"
)

// A busy client uses the port of a closed connection again at any moment, also after the connections were
// listed.
func TestEndFlows_sparesANewConnectionFromThePortOfAClosedOne(t *testing.T) {
	s := newBalancerLab(t)
	s.set([]string{"10.0.0.11"}, nil)
	askAndClose(t, s.dialFrom(40000))
	s.set([]string{"10.0.0.12"}, []string{"10.0.0.11"})

	var reused net.Conn
	gone := func(conntrack.Flow) bool {
		reused = s.dialFrom(40000)
		return true
	}
	end := func(f conntrack.Flow) { t.Errorf("ended %v, which is a new connection by now", f.TupleOrig) }
	if err := s.balancer.tables.endFlows(conntrack.NewFilter().Status(dstNAT), gone, end); err != nil {
		t.Fatal(err)
	}
	if reused == nil {
		t.Fatal("the closed connection was not listed")
	}
	s.set([]string{"10.0.0.13"}, []string{"10.0.0.12"})
	if got := mustAsk(t, reused); got != "10.0.0.12" {
		t.Errorf("the new connection reaches %s, want 10.0.0.12", got)
	}
}

func TestDeleteFlow_sparesAConnectionFromTheSamePortToAnotherBackend(t *testing.T) {
	s := newBalancerLab(t)
	s.set([]string{"10.0.0.11"}, nil)
	askAndClose(t, s.dialFrom(40000))
	s.set([]string{"10.0.0.12"}, []string{"10.0.0.11"})
	conn, listed := s.translatedFlows()
	if len(listed) != 1 {
		t.Fatalf("%d connections are tracked, want the closed one", len(listed))
	}
	mustAsk(t, s.dialFrom(40000))
	if err := deleteFlow(conn, listed[0]); err != nil {
		t.Fatal(err)
	}
	if _, left := s.translatedFlows(); len(left) != 1 {
		t.Errorf("%d connections are tracked, want the new one", len(left))
	}
}

// translatedFlows returns a conntrack socket, and the entries whose destination was rewritten.
func (r *testNamespace) translatedFlows() (*conntrack.Conn, []conntrack.Flow) {
	r.t.Helper()
	conn, err := conntrack.Dial(&netlink.Config{NetNS: int(r.ns)})
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = conn.Close() })
	flows, err := conn.DumpFilter(conntrack.NewFilter().Status(dstNAT), nil)
	if err != nil {
		r.t.Fatal(err)
	}
	return conn, flows
}

// askAndClose uses a connection, and closes it in both directions.
func askAndClose(t *testing.T, conn *net.TCPConn) {
	t.Helper()
	mustAsk(t, conn)
	if err := conn.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(conn); err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
}

// dialFrom connects to the virtual IP from a given port.
func (s *balancerLab) dialFrom(port int) *net.TCPConn {
	s.t.Helper()
	reuse := func(_, _ string, c syscall.RawConn) (err error) {
		set := func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) }
		if controlErr := c.Control(set); controlErr != nil {
			return controlErr
		}
		return err
	}
	var conn net.Conn
	var err error
	s.in(func() {
		conn, err = (&net.Dialer{LocalAddr: &net.TCPAddr{Port: port}, Control: reuse}).Dial("tcp", vip+":80")
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = conn.Close() })
	return conn.(*net.TCPConn)
}
