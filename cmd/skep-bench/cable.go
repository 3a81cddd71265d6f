package main

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// cable connects a simulated node to the managers. After cut they receive nothing more, not even the
// end of a connection, as from a machine without power.
type cable struct {
	cut atomic.Bool

	mu        sync.Mutex
	abandoned []net.Conn // closed by the node after the cut, and still open; guarded by mu
}

func (c *cable) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: 2 * time.Second}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	_ = conn.(*net.TCPConn).SetLinger(0) // all nodes share the ports of one address, so free them at once
	return cableConn{conn, c}, nil
}

// close closes the connections that the cut has left open.
func (c *cable) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.abandoned {
		conn.Close()
	}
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
	if !c.cable.cut.Load() {
		return c.Conn.Close()
	}
	c.cable.mu.Lock()
	defer c.cable.mu.Unlock()
	c.cable.abandoned = append(c.cable.abandoned, c.Conn)
	return c.SetReadDeadline(time.Now())
}
