// Package tlsbatch provides TLS connections that move several records with each system call. Package tls
// writes and returns one record of 16 KiB at a time, and in bulk transfers the kernel's work for these
// pieces costs several times more than their encryption.
package tlsbatch

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"os"
	"sync"
)

const (
	recordSize = 16 << 10
	// batchSize is the most data in one system call. A connection gets buffers of that size with its
	// first large read or write.
	batchSize = 128 << 10
)

// Conn is a TLS connection. It never holds data back after Write, and never waits for more in Read.
//
// Read returns io.EOF only if the peer has ended TLS in order, and io.ErrUnexpectedEOF if only the socket was closed.
type Conn struct {
	*tls.Conn
	socket  *socket
	readMu  sync.Mutex // held during Read
	writeMu sync.Mutex // held during Write
}

// New returns a connection over raw. side is tls.Client or tls.Server.
func New(side func(net.Conn, *tls.Config) *tls.Conn, raw net.Conn, config *tls.Config) *Conn {
	s := &socket{Conn: raw}
	return &Conn{Conn: side(s, config), socket: s}
}

// Read waits for one record, and adds those that have arrived with it.
func (c *Conn) Read(p []byte) (int, error) {
	c.readMu.Lock()
	defer c.readMu.Unlock()
	n, err := c.Conn.Read(p)
	if err == io.EOF && c.socket.ended { // package tls accepts that between two records
		err = io.ErrUnexpectedEOF
	}
	if c.socket.in == nil && n == recordSize && n < len(p) {
		c.socket.in = bufio.NewReaderSize(c.socket.Conn, batchSize)
	}
	if err != nil || c.socket.in == nil {
		return n, err
	}
	c.socket.bufferedOnly = true
	for more := 0; n < len(p) && err == nil; n += more {
		more, err = c.Conn.Read(p[n:]) // the next Read returns a lasting error again
	}
	c.socket.bufferedOnly = false
	return n, nil
}

func (c *Conn) Write(p []byte) (int, error) {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if len(p) <= recordSize {
		return c.Conn.Write(p)
	}
	if err := c.Handshake(); err != nil { // its messages must not be collected
		return 0, err
	}
	c.socket.collect()
	n, err := c.Conn.Write(p)
	if err := c.socket.flush(); err != nil {
		c.socket.Close() // records are lost, so nothing may follow them
		return 0, err
	}
	return n, err
}

// Close ends a blocked Write at once, as with package tls.
func (c *Conn) Close() error {
	if !c.writeMu.TryLock() {
		return c.socket.Close()
	}
	defer c.writeMu.Unlock()
	return c.Conn.Close()
}

// Abort closes the connection so that the peer gets an error in place of the end of the data.
func (c *Conn) Abort() error { return c.socket.Close() }

// socket is the connection below TLS.
type socket struct {
	net.Conn
	// Used only by Conn.Read, once the handshake is complete.
	in           *bufio.Reader
	bufferedOnly bool
	ended        bool // the last read has returned EOF

	mu         sync.Mutex // guards the fields below: TLS also writes when it reads or closes
	out        *bufio.Writer
	collecting bool
}

func (s *socket) Read(p []byte) (n int, err error) {
	switch {
	case s.in == nil:
		n, err = s.Conn.Read(p)
	case s.bufferedOnly && s.in.Buffered() == 0:
		return 0, os.ErrDeadlineExceeded // TLS continues after a timeout
	default:
		n, err = s.in.Read(p)
	}
	s.ended = err == io.EOF
	return n, err
}

func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.collecting {
		return s.out.Write(p)
	}
	return s.Conn.Write(p)
}

func (s *socket) collect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.out == nil {
		s.out = bufio.NewWriterSize(s.Conn, batchSize)
	}
	s.collecting = true
}

func (s *socket) flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.collecting = false
	return s.out.Flush()
}
