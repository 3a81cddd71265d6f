package managers

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// cable connects a simulated node to the managers. After cut they receive nothing more, not even the
// end of a connection, as from a machine without power.
type cable struct {
	cut   atomic.Bool
	dials atomic.Int32 // attempts to connect

	mu   sync.Mutex
	open []net.Conn // including those that the node has closed after the cut; guarded by mu
}

func (c *cable) dial(ctx context.Context, addr string) (net.Conn, error) {
	c.dials.Add(1)
	// No time limit: this process needs seconds to get round to thousands of connections, which a real node does not.
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	_ = conn.(*net.TCPConn).SetLinger(0) // all nodes share the ports of one address, so free them at once
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open = append(c.open, conn)
	return cableConn{conn, c}, nil
}

// close resets all connections.
func (c *cable) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.open {
		conn.Close()
	}
	c.open = nil
}

type cableConn struct {
	net.Conn
	cable *cable
}

func (c cableConn) Write(p []byte) (int, error) {
	if c.cable.cut.Load() {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

func (c cableConn) Close() error {
	if c.cable.cut.Load() {
		return c.SetReadDeadline(time.Now())
	}
	c.cable.mu.Lock()
	defer c.cable.mu.Unlock()
	c.cable.open = slices.DeleteFunc(c.cable.open, func(conn net.Conn) bool { return conn == c.Conn })
	return c.Conn.Close()
}
