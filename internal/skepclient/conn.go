package skepclient

import (
	"context"
	"net"
	"time"

	"github.com/skep/skep/internal/docker/heartbeat"
	"github.com/skep/skep/internal/lib/backoff"
)

// dial connects like Docker's client, whatever the host in the address of a request.
func (c *Client) dial(ctx context.Context, _, _ string) (net.Conn, error) { return c.Dialer()(ctx) }

// dialStream is like dial, and adds heartbeats if the server has them.
func (c *Client) dialStream(ctx context.Context, _, _ string) (net.Conn, error) {
	return heartbeat.Dial(ctx, c.Dialer())
}

// dialPatient is like dialStream, for a request that may be an upload.
func (c *Client) dialPatient(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := c.dialStream(ctx, network, address)
	if err != nil {
		return nil, err
	}
	closed, markClosed := context.WithCancel(context.WithoutCancel(ctx))
	return patientConn{conn, closed, markClosed}, nil
}

// refusalGrace is how long a response may take to be read after a write has failed.
const refusalGrace = 5 * time.Second

// patientConn delays the error of a write. A server that refuses an upload closes the connection, and package http
// would report a broken pipe in place of its response.
type patientConn struct {
	net.Conn
	closed     context.Context
	markClosed context.CancelFunc
}

func (c patientConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil {
		_ = backoff.Sleep(c.closed, refusalGrace) // the error of the write counts
	}
	return n, err
}

func (c patientConn) Close() error {
	c.markClosed()
	return c.Conn.Close()
}
