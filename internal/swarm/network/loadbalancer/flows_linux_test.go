package loadbalancer

import (
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/ti-mo/conntrack"
	"golang.org/x/sys/unix"
)

// A busy client uses the port of a closed connection again at any moment, also after the connections were
// listed.
func TestEndFlows_sparesANewConnectionFromThePortOfAClosedOne(t *testing.T) {
	s := newBalancerLab(t)
	s.set([]string{"10.0.0.11"}, nil)
	old := s.dialFrom(40000)
	mustAsk(t, old)
	if err := old.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(old); err != nil {
		t.Fatal(err)
	}
	_ = old.Close()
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
