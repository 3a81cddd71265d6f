package engine

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/skep/skep/internal/docker/heartbeat"
	"github.com/skep/skep/internal/docker/rawstream"
)

// Hijacked is a response on a dedicated connection. If Upgraded is set, the connection carries
// raw bytes in both directions after the header of Response: read from Reader, write to Conn.
// Otherwise, Response is an ordinary response with a body. In both cases the caller closes Conn.
type Hijacked struct {
	Response *http.Response
	Conn     net.Conn
	Reader   *bufio.Reader
	Upgraded bool
}

// Hijack sends a request on a dedicated connection and waits for the header of the response. ctx
// applies only to that wait; afterwards the caller owns the connection.
func (e *Engine) Hijack(ctx context.Context, r Request) (*Hijacked, error) {
	h, err := e.hijack(ctx, r)
	if err != nil {
		e.sent(ctx, &r, 0, err)
		return nil, e.probeOnError(err)
	}
	e.sent(ctx, &r, h.Response.StatusCode, nil)
	return h, nil
}

func (e *Engine) hijack(ctx context.Context, r Request) (*Hijacked, error) {
	if err := checkPrecondition(ctx, r.Method); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(e.aliveContext(), func() { cancel(errStoppedAnswering) })
	defer stop()

	req, err := e.httpRequest(ctx, r)
	if err != nil {
		return nil, err
	}
	dial := e.dial
	if strings.HasSuffix(r.Path, "/forward") {
		// A forwarded port has no exit status. Only heartbeats tell its end from a restart of the node's skep.
		dial = func(ctx context.Context) (net.Conn, error) { return heartbeat.Dial(ctx, e.dial) }
	}
	conn, err := dial(ctx)
	if err != nil {
		return nil, e.callError(ctx, err)
	}
	// Closing the connection unblocks pending reads and writes.
	guard := context.AfterFunc(ctx, func() { conn.Close() })
	reader := bufio.NewReader(conn)
	resp, err := roundTripOn(conn, reader, req)
	if !guard() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		conn.Close()
		return nil, e.callError(ctx, err)
	}
	e.dropRedirect(resp)
	return &Hijacked{Response: resp, Conn: conn, Reader: reader, Upgraded: rawstream.Begins(resp)}, nil
}

func roundTripOn(conn io.Writer, reader *bufio.Reader, req *http.Request) (*http.Response, error) {
	if err := req.Write(conn); err != nil {
		return nil, fmt.Errorf("send request: %w", err)
	}
	resp, err := http.ReadResponse(reader, req)
	if err != nil {
		return nil, fmt.Errorf("read answer: %w", err)
	}
	return resp, nil
}
