package ingress

import (
	"errors"
	"io"
	"net"
	"os"
	"time"
)

// relay copies data in both directions, and closes each direction separately. It returns when
// both have ended, when a side has failed, or when the server has closed its direction and its task has ended.
//
// Both connections must have a linger time of 0: a side that has not been sent an EOF is then reset, so that it cannot
// take truncated data for complete.
func relay(client, server *net.TCPConn, gone <-chan struct{}) {
	request := &direction{from: client, to: server, copied: make(chan struct{})}
	response := &direction{from: server, to: client, copied: make(chan struct{})}
	requestEnded := make(chan struct{})
	go func() {
		defer close(requestEnded)
		// If it is the server that has failed, its response may explain why, and is forwarded first.
		if !request.forward(response) && isDisconnected(client) {
			_ = server.Close()
		}
	}()
	if response.forward(request) {
		select {
		case <-requestEnded:
		case <-gone:
		}
	}
	_ = client.Close()
	_ = server.Close()
	<-requestEnded
}

// direction is one half of a relayed connection.
type direction struct {
	from, to *net.TCPConn
	copied   chan struct{} // closed when copying has ended, and err is set
	err      error
}

// forward copies all data and then the EOF, and reports whether the sender has closed its direction in order.
func (d *direction) forward(reverse *direction) bool {
	_, d.err = io.Copy(d.to, d.from)
	close(d.copied)
	if d.err != nil {
		return false
	}
	// A socket reports a reset only once. If a write has got that error, reads return EOF.
	if isDisconnected(d.from) && reverse.stop() != nil {
		return false
	}
	_ = d.to.SetLinger(-1) // Close must not discard data that is still queued
	_ = d.to.CloseWrite()
	return true
}

// stop ends a direction with a disconnected receiver, and returns the error that it has met, if any.
func (d *direction) stop() error {
	_ = d.from.SetReadDeadline(time.Unix(1, 0))
	<-d.copied
	if errors.Is(d.err, os.ErrDeadlineExceeded) {
		return nil
	}
	return d.err
}

// isDisconnected reports whether c has been reset, or closed in both directions. c must not be read afterwards.
func isDisconnected(c *net.TCPConn) bool { return c.CloseRead() != nil }
