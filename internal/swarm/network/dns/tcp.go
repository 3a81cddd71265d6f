package dns

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	wire "github.com/miekg/dns"

	"github.com/skep/skep/internal/lib/panics"
)

const (
	// maxConns limits the connections of a client. Further ones wait.
	maxConns = 16
	// idleTimeout is the timeout for the next query on a connection, and for sending a response. It
	// is short because others may wait for the connection's slot.
	idleTimeout = 10 * time.Second
)

// serveTCP accepts connections until the listener is closed.
func (p *servedClient) serveTCP(ctx context.Context) error {
	room := make(chan struct{}, maxConns)
	for {
		conn, err := p.TCP.Accept()
		if errors.Is(err, net.ErrClosed) {
			return err
		}
		if err != nil {
			p.pause(ctx, err)
			continue
		}
		select {
		case room <- struct{}{}:
		case <-ctx.Done():
			return conn.Close()
		}
		p.goroutines.Go(func() {
			defer func() { <-room }()
			panics.Run(ctx, "answer a DNS query", p.Container, func(ctx context.Context) { p.serveConn(ctx, conn) })
		})
	}
}

// serveConn answers the queries of a connection one after the other.
func (p *servedClient) serveConn(ctx context.Context, conn net.Conn) {
	defer closeWith(ctx, conn)()
	for conn.SetDeadline(time.Now().Add(idleTimeout)) == nil {
		msg, err := readFramed(conn, maxQuery)
		if err != nil {
			return
		}
		reply, settled := respond(msg, p.Names, func(*wire.Msg) int { return wire.MaxMsgSize })
		if !settled {
			reply = p.forwardTCP(ctx, msg)
		}
		if reply == nil || conn.SetDeadline(time.Now().Add(idleTimeout)) != nil || writeFramed(conn, reply) != nil {
			return
		}
	}
}

func (p *servedClient) forwardTCP(ctx context.Context, msg []byte) []byte {
	leave := p.slots.acquire()
	if leave == nil {
		return serverFailure(msg)
	}
	defer leave()
	return p.tcp.ask(ctx, msg)
}

// closeWith closes c when ctx is done, or when the function that it returns is called,
// whichever is first. c is closed when that function returns.
func closeWith(ctx context.Context, c io.Closer) (end func()) {
	closed := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(closed)
		_ = c.Close()
	})
	return func() {
		if stop() {
			_ = c.Close()
			return
		}
		<-closed
	}
}
