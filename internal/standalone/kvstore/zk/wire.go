package zk

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// dialer opens the connections of one session and adds three things that the client library lacks:
// closing the session interrupts a read from a server that hangs, the wait for the first response is
// bounded, and the session timeout set by the server is available.
type dialer struct {
	ctx    context.Context // for pending dials; cancelled by close
	cancel context.CancelFunc
	limit  time.Duration // maximum duration of a read

	timeout atomic.Int64 // as set by the server, in milliseconds

	mu      sync.Mutex // guards the fields below
	current net.Conn
	closed  bool
}

func newDialer(limit time.Duration) *dialer {
	ctx, cancel := context.WithCancel(context.Background())
	return &dialer{ctx: ctx, cancel: cancel, limit: limit}
}

func (w *dialer) negotiated() time.Duration {
	return time.Duration(w.timeout.Load()) * time.Millisecond
}

func (w *dialer) dial(network, address string, timeout time.Duration) (net.Conn, error) {
	d := net.Dialer{Timeout: timeout}
	c, err := d.DialContext(w.ctx, network, address)
	if err != nil {
		return nil, err
	}
	c = &conn{Conn: c, dialer: w}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		_ = c.Close()
		return nil, errors.New("the session is closed")
	}
	if w.current != nil {
		// The library does not close it when a session has expired.
		_ = w.current.Close()
	}
	w.current = c
	return c, nil
}

func (w *dialer) close() {
	w.cancel()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	if w.current != nil {
		_ = w.current.Close()
	}
}

// conn is one connection. Only one goroutine reads from it at a time.
type conn struct {
	net.Conn
	dialer *dialer
	begin  []byte // the start of the first response, up to connectResponseLen bytes
}

// connectResponseLen is the length of the first fields in the first response on each connection:
// length, protocol version, and session timeout in milliseconds, 4 bytes each, big-endian.
const connectResponseLen = 12

// firstResponseTimeout limits the wait for a server that accepts a connection and does not respond. The
// client can then try again before its session expires.
const firstResponseTimeout = 10 * time.Second

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if missing := connectResponseLen - len(c.begin); missing > 0 && n > 0 {
		c.begin = append(c.begin, p[:min(n, missing)]...)
		if timeout := parseSessionTimeout(c.begin); timeout > 0 {
			c.dialer.timeout.Store(int64(timeout))
		}
	}
	return n, err
}

// parseSessionTimeout returns the session timeout in milliseconds, or zero if the response is
// incomplete or the session has expired.
func parseSessionTimeout(b []byte) int32 {
	if len(b) < connectResponseLen {
		return 0
	}
	return max(0, int32(binary.BigEndian.Uint32(b[8:])))
}

// SetReadDeadline limits every deadline, including none, to the dialer's limit. A working server
// responds to pings several times within it.
func (c *conn) SetReadDeadline(t time.Time) error {
	limit := c.dialer.limit
	if len(c.begin) == 0 {
		limit = min(limit, firstResponseTimeout)
	}
	latest := time.Now().Add(limit)
	if t.IsZero() || t.After(latest) {
		t = latest
	}
	return c.Conn.SetReadDeadline(t)
}
