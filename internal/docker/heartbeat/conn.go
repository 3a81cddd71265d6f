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
	"bufio"
	"bytes"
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
	headerSize   = 3        // bytes

	frameHeartbeat = 'H'
	frameData      = 'D' // without a payload, the end of the sender's data
	frameAck       = 'A' // the application has read one data frame
	frameClose     = 'C' // the receiver closes the connection
)

// batch is the number of frames that are handled together if they are at hand. Each system call, and each switch to another
// goroutine, costs more than copying a frame.
const batch = 8

// ackBatch is the number of acknowledgements that are sent together. It leaves the sender most of its window.
const ackBatch = window / 4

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

	spare chan []byte // has payloads that were delivered, for their memory

	sending sync.Mutex // keeps frames whole, and guards frames
	frames  []byte
}

// New returns a connection on top of wire. The caller must call Run and Close.
func New(wire net.Conn) *Conn {
	c := &Conn{wire: wire, unacked: make(chan struct{}, window), spare: make(chan []byte, 4*batch)}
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
	frames = bufio.NewReaderSize(frames, 4*maxPayload)
	silence := time.AfterFunc(silenceLimit, func() { c.abort(errSilent) })
	defer silence.Stop()
	for {
		kind, payload, err := c.readFrame(frames)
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

func (c *Conn) readFrame(frames io.Reader) (kind byte, payload []byte, err error) {
	var header [headerSize]byte
	if _, err := io.ReadFull(frames, header[:]); err != nil {
		return header[0], nil, err
	}
	length := int(binary.BigEndian.Uint16(header[1:]))
	if length > 0 && len(c.spare) > 0 { // nothing else takes from spare
		payload = <-c.spare
	}
	payload = slices.Grow(payload[:0], length)[:length]
	_, err = io.ReadFull(frames, payload)
	return header[0], payload, err
}

// deliver passes the received data to Read.
func (c *Conn) deliver(received <-chan []byte) {
	defer c.delivery.Close()
	var data, acks []byte
	var frames int // in data
	for payload := range received {
		isEnd := len(payload) == 0
		if !isEnd {
			data = append(data, payload...)
			frames++
			select {
			case c.spare <- payload:
			default:
			}
		}
		if !isEnd && frames < batch && len(received) > 0 {
			continue
		}
		if frames > 0 {
			if _, err := c.delivery.Write(data); err == nil {
				acks = append(acks, bytes.Repeat(appendFrame(nil, frameAck, nil), frames)...)
			}
		}
		data = data[:0]
		frames = 0
		if isEnd {
			c.complete.Store(true)
			return
		}
		if len(acks) >= ackBatch*headerSize {
			_ = c.sendFrames(func(to []byte) []byte { return append(to, acks...) })
			acks = acks[:0]
		}
	}
}

func appendFrame(to []byte, kind byte, payload []byte) []byte {
	to = binary.BigEndian.AppendUint16(append(to, kind), uint16(len(payload)))
	return append(to, payload...)
}

func (c *Conn) send(kind byte, payload []byte) error {
	return c.sendFrames(func(to []byte) []byte { return appendFrame(to, kind, payload) })
}

// sendFrames sends the frames that add appends, in one write.
func (c *Conn) sendFrames(add func(to []byte) []byte) error {
	c.sending.Lock()
	defer c.sending.Unlock()
	c.frames = add(c.frames[:0])
	_, err := c.wire.Write(c.frames)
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
	for part := range slices.Chunk(p, batch*maxPayload) {
		for range slices.Chunk(part, maxPayload) {
			select {
			case c.unacked <- struct{}{}:
			case <-c.open.Done():
			}
		}
		if c.open.Err() != nil {
			return n, context.Cause(c.open)
		}
		err := c.sendFrames(func(to []byte) []byte {
			for payload := range slices.Chunk(part, maxPayload) {
				to = appendFrame(to, frameData, payload)
			}
			return to
		})
		if err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// CloseWrite marks the written data as complete.
func (c *Conn) CloseWrite() error {
	if c.open.Err() != nil {
		return context.Cause(c.open)
	}
	return c.send(frameData, nil)
}

// Close ends the connection without blocking. The wire stays open until the peer has received all written data, or
// is silent: a heartbeat that arrives at a closed socket makes TCP discard what it has not sent yet.
func (c *Conn) Close() error {
	c.end(net.ErrClosed)
	return c.Conn.Close()
}

// RemoteAddr returns the address of the wire's other end.
func (c *Conn) RemoteAddr() net.Addr { return c.wire.RemoteAddr() }
