package enginetest

import (
	"context"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// memNet is an in-memory network with one listener. Its connections block only on condition
// variables, so that time in a synctest bubble advances while they wait.
type memNet struct {
	mu      sync.Mutex
	refuse  bool // refuse connections; guarded by mu, like all fields below
	backlog chan net.Conn
	closed  chan struct{}
	conns   map[*memConn]bool
	dials   int
}

func newMemNet() *memNet {
	return &memNet{backlog: make(chan net.Conn, 1024), closed: make(chan struct{}), conns: map[*memConn]bool{}}
}

func (n *memNet) Dial(ctx context.Context, network, target string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dials++
	if n.refuse {
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	}
	near, far := n.pipe()
	n.conns[near] = true
	select {
	case n.backlog <- far:
		return near, nil
	case <-n.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Dials returns the number of connection attempts.
func (n *memNet) Dials() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dials
}

// Cut breaks all connections; with refuse, it also refuses new ones.
func (n *memNet) Cut(refuse bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refuse = refuse
	for c := range n.conns {
		c.reset()
	}
	clear(n.conns)
}

// Accepts accepts connections again after Cut.
func (n *memNet) Accepts() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refuse = false
}

func (n *memNet) forget(c *memConn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
}

func (n *memNet) Accept() (net.Conn, error) {
	select {
	case c := <-n.backlog:
		return c, nil
	case <-n.closed:
		return nil, net.ErrClosed
	}
}

func (n *memNet) Close() error {
	select {
	case <-n.closed:
	default:
		close(n.closed)
	}
	return nil
}

func (n *memNet) Addr() net.Addr { return memAddr{} }

type memAddr struct{}

func (memAddr) Network() string { return "mem" }
func (memAddr) String() string  { return "mem" }

// memConn is one end of a connection; each direction can be closed separately.
type memConn struct {
	net     *memNet
	in, out *memHalf
}

func (n *memNet) pipe() (a, b *memConn) {
	x, y := newMemHalf(), newMemHalf()
	return &memConn{n, x, y}, &memConn{n, y, x}
}

func (c *memConn) Read(p []byte) (int, error)  { return c.in.read(p) }
func (c *memConn) Write(p []byte) (int, error) { return c.out.write(p) }
func (c *memConn) CloseWrite() error           { c.out.end(io.EOF); return nil }

func (c *memConn) Close() error {
	c.out.end(io.EOF)
	c.in.hangUp()
	c.net.forget(c)
	return nil
}

func (c *memConn) reset() {
	for _, h := range []*memHalf{c.in, c.out} {
		h.drop()
		h.end(syscall.ECONNRESET)
		h.hangUp()
	}
}

func (*memConn) LocalAddr() net.Addr  { return memAddr{} }
func (*memConn) RemoteAddr() net.Addr { return memAddr{} }

func (c *memConn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}
func (c *memConn) SetReadDeadline(t time.Time) error  { c.in.readBy.set(c.in, t); return nil }
func (c *memConn) SetWriteDeadline(t time.Time) error { c.out.writeBy.set(c.out, t); return nil }

// memHalf is one direction of a connection.
type memHalf struct {
	mu           sync.Mutex
	changed      sync.Cond
	buf          []byte // guarded by mu, like all fields below
	ended        error  // error for readers after buf; nil until the writer has closed
	readerClosed bool   // the reader has closed its end
	readBy       memDeadline
	writeBy      memDeadline
}

const memBuffer = 64 << 10

func newMemHalf() *memHalf {
	h := &memHalf{}
	h.changed.L = &h.mu
	return h
}

func (h *memHalf) read(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for {
		switch {
		case h.readBy.passed():
			return 0, os.ErrDeadlineExceeded
		case h.readerClosed:
			return 0, net.ErrClosed
		case len(h.buf) > 0:
			n := copy(p, h.buf)
			h.buf = append(h.buf[:0], h.buf[n:]...) // reuses the memory
			h.changed.Broadcast()
			return n, nil
		case h.ended != nil:
			return 0, h.ended
		}
		h.changed.Wait()
	}
}

func (h *memHalf) write(p []byte) (n int, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(p) > 0 {
		switch room := memBuffer - len(h.buf); {
		case h.writeBy.passed():
			return n, os.ErrDeadlineExceeded
		case h.ended != nil:
			return n, net.ErrClosed
		case h.readerClosed:
			return n, syscall.EPIPE
		case room > 0:
			some := p[:min(room, len(p))]
			h.buf = append(h.buf, some...)
			p, n = p[len(some):], n+len(some)
			h.changed.Broadcast()
		default:
			h.changed.Wait()
		}
	}
	return n, nil
}

func (h *memHalf) end(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended == nil {
		h.ended = err
	}
	h.changed.Broadcast()
}

func (h *memHalf) hangUp() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.readerClosed = true
	h.changed.Broadcast()
}

func (h *memHalf) drop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.buf = nil
}

// memDeadline is guarded by the mu of its half.
type memDeadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *memDeadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

func (d *memDeadline) set(h *memHalf, t time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	d.at = t
	if !t.IsZero() {
		d.timer = time.AfterFunc(time.Until(t), func() {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.changed.Broadcast()
		})
	}
	h.changed.Broadcast()
}
