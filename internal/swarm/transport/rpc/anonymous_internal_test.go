package rpc

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// fakeSocket records whether it was closed.
type fakeSocket struct {
	net.Conn
	host   string
	closed chan struct{}
}

func (s *fakeSocket) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(s.host), Port: 1} }

func (s *fakeSocket) Close() error {
	close(s.closed)
	return nil
}

func (s *fakeSocket) isClosed() bool {
	synctest.Wait()
	select {
	case <-s.closed:
		return true
	default:
		return false
	}
}

func connectFrom(a *anonymousConns, host string) (*fakeSocket, net.Conn) {
	socket := &fakeSocket{host: host, closed: make(chan struct{})}
	return socket, a.add(socket, &connection{socket: socket})
}

func TestAnonymousConns_areClosedAfterTheirTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		socket, _ := connectFrom(newAnonymousConns(1), "192.0.2.1")
		time.Sleep(anonymousTimeout - time.Second)
		if socket.isClosed() {
			t.Error("the connection was closed early")
		}
		time.Sleep(time.Second)
		if !socket.isClosed() {
			t.Error("the connection is still open")
		}
	})
}

func TestAnonymousConns_holdTenThousandNodesOfOneHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conns := newAnonymousConns(maxAnonymousConns)
		first, _ := connectFrom(conns, "192.0.2.1")
		for range 10_000 {
			connectFrom(conns, "192.0.2.1")
		}
		if first.isClosed() {
			t.Error("the first connection was closed")
		}
	})
}

func TestAnonymousConns_ofOneHostDisplaceOnlyItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conns := newAnonymousConns(4)
		joining, _ := connectFrom(conns, "192.0.2.1")
		_, joined := connectFrom(conns, "192.0.2.2")
		_ = joined.Close() // frees its place
		var flood []*fakeSocket
		for range 10 {
			socket, _ := connectFrom(conns, "192.0.2.3")
			flood = append(flood, socket)
		}
		if joining.isClosed() {
			t.Error("the connection of another host was closed")
		}
		for i, socket := range flood {
			if want := i < 7; socket.isClosed() != want {
				t.Errorf("connection %d: closed is %t, want %t", i, !want, want)
			}
		}
	})
}
