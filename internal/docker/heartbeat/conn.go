// Package heartbeat is a layer between a client's connection and HTTP, for requests that last. Both ends send
// heartbeats, so that a load balancer never finds the connection idle, and each end notices when the other is gone.
// The layer knows nothing of the requests that it carries.
//
// A frame is one byte for its kind, the length of its payload in two bytes (big-endian), and the payload.
//
// Each end always reads its connection, also while its application does not. Otherwise heartbeats would queue behind
// data, and a paused reader could not be told from a dead one. To bound what the receiver must hold, the sender
// waits while a window of data frames is not acknowledged.
package heartbeat

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// These values are part of the protocol.
const (
	interval = 5 * time.Second
	// silenceLimit leaves time for TCP's retransmissions, which can double the length of an outage.
	silenceLimit = 30 * time.Second
	maxPayload   = 32 << 10 // bytes
	window       = 128      // data frames

	frameHeartbeat = 'H'
	frameData      = 'D' // without a payload, the end of the sender's data
	frameAck       = 'A' // the application has read one data frame
	frameClose     = 'C' // the receiver closes the connection
)

var (
	errSilent = fmt.Errorf("the other end has not answered for %s", silenceLimit)
	errCut    = errors.New("the connection was cut")
)

// Conn is a connection with heartbeats. Read returns io.EOF only after the peer's CloseWrite: any other end is an
// error, which follows the data that has arrived. Deadlines apply only to Read.
type Conn struct {
	net.Conn          // the reading end of a pipe, which provides the deadlines
	delivery net.Conn // the writing end of that pipe
	wire     net.Conn

	open     context.Context // its cause says why the connection has ended
	end      context.CancelCauseFunc
	complete atomic.Bool   // the peer has called CloseWrite, and all its data was read
	unacked  chan struct{} // has an element for each data frame that the peer has not acknowledged

	sending sync.Mutex // keeps frames whole, and guards frame
	frame   []byte
}

// New returns a connection on top of wire. The caller must call Run and Close.
func New(wire net.Conn) *Conn {
	c := &Conn{wire: wire, unacked: make(chan struct{}, window)}
	c.Conn, c.delivery = net.Pipe()
	c.open, c.end = context.WithCancelCause(context.Background())
	return c
}

// Run exchanges frames until the connection has ended, and closes the wire. frames is a reader of the wire. Run returns
// when the received data has been read, or dropped by Close.
func (c *Conn) Run(frames io.Reader) {
	var parts sync.WaitGroup
	defer parts.Wait()
	received := make(chan []byte, window+1) // the end of the data is outside the window
	defer close(received)
	parts.Go(func() { c.deliver(received) })
	parts.Go(func() {
		// Errors of the wire are left to receive, which first reads what has arrived.
		for backoff.Sleep(c.open, interval) == nil {
			_ = c.send(frameHeartbeat, nil)
		}
		_ = c.send(frameClose, nil)
	})
	c.abort(c.receive(frames, received))
}

// receive reads frames, and returns why they have ended. It blocks only on the wire.
func (c *Conn) receive(frames io.Reader, received chan<- []byte) error {
	silence := time.AfterFunc(silenceLimit, func() { c.abort(errSilent) })
	defer silence.Stop()
	for {
		kind, payload, err := readFrame(frames)
		switch {
		case errors.Is(err, io.EOF) || kind == frameClose:
			return errCut
		case err != nil:
			return err
		case kind == frameData && len(received) < cap(received):
			received <- payload
		case kind == frameAck && len(c.unacked) > 0:
			<-c.unacked
		case kind != frameHeartbeat:
			return fmt.Errorf("unexpected frame %q", kind)
		}
		silence.Reset(silenceLimit)
	}
}

func readFrame(frames io.Reader) (kind byte, payload []byte, err error) {
	var header [3]byte
	if _, err = io.ReadFull(frames, header[:]); err == nil {
		payload = make([]byte, binary.BigEndian.Uint16(header[1:]))
		_, err = io.ReadFull(frames, payload)
	}
	return header[0], payload, err
}

// deliver passes the received data to Read.
func (c *Conn) deliver(received <-chan []byte) {
	defer c.delivery.Close()
	for payload := range received {
		if len(payload) == 0 {
			c.complete.Store(true)
			return
		}
		if _, err := c.delivery.Write(payload); err == nil {
			_ = c.send(frameAck, nil)
		}
	}
}

func (c *Conn) send(kind byte, payload []byte) error {
	c.sending.Lock()
	defer c.sending.Unlock()
	header := binary.BigEndian.AppendUint16(append(c.frame[:0], kind), uint16(len(payload)))
	c.frame = append(header, payload...) //nolint:gocritic // header is the beginning of c.frame
	_, err := c.wire.Write(c.frame)
	return err
}

func (c *Conn) abort(reason error) {
	c.end(reason)
	_ = c.wire.Close()
}

func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err == io.ErrClosedPipe || err == io.EOF && !c.complete.Load() {
		err = context.Cause(c.open)
	}
	return n, err
}

func (c *Conn) Write(p []byte) (n int, err error) {
	for payload := range slices.Chunk(p, maxPayload) {
		select {
		case c.unacked <- struct{}{}:
		case <-c.open.Done():
		}
		if err := c.sendData(payload); err != nil {
			return n, err
		}
		n += len(payload)
	}
	return n, nil
}

func (c *Conn) sendData(payload []byte) error {
	if c.open.Err() != nil {
		return context.Cause(c.open)
	}
	return c.send(frameData, payload)
}

// CloseWrite marks the written data as complete.
func (c *Conn) CloseWrite() error { return c.sendData(nil) }

// Close ends the connection without blocking. The wire stays open until the peer has received all written data, or
// is silent: a heartbeat that arrives at a closed socket makes TCP discard what it has not sent yet.
func (c *Conn) Close() error {
	c.end(net.ErrClosed)
	return c.Conn.Close()
}

// RemoteAddr returns the address of the wire's other end.
func (c *Conn) RemoteAddr() net.Addr { return c.wire.RemoteAddr() }
