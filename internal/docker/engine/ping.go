package engine

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"
)

// pinger sends health checks over its own persistent connection. A manager of a thousand engines
// sends hundreds of them per second while idle; http.Transport would cost more
// CPU, mostly for waking the two goroutines of each connection. A pinger is not safe for
// concurrent use, and all of its calls must use the same ctx.
type pinger struct {
	engine *Engine
	conn   net.Conn    // nil if closed
	forget func() bool // stops ctx from interrupting conn
}

const (
	pingRequest = "GET /_ping HTTP/1.1\r\nHost: engine\r\nUser-Agent: skep\r\n\r\n"
	// maxPing is the maximum size of a response. After a longer one, the connection is closed
	// instead of being reused.
	maxPing = 64 << 10
)

// ping sends a health check. It returns the same errors as call: a *StatusError, an
// *UnreachableError, or the error of ctx if that was canceled.
func (p *pinger) ping(ctx context.Context, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	if p.engine.multiplexes() {
		p.close()
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		return p.engine.getUnversioned(ctx, "/_ping", nil)
	}
	kept := p.conn != nil
	err := p.exchange(ctx, deadline)
	if kept && errors.Is(err, errConnClosed) && ctx.Err() == nil {
		// An engine may close a connection that was idle; that says nothing of it.
		err = p.exchange(ctx, deadline)
	}
	var status *StatusError
	if err == nil || errors.As(err, &status) {
		return err
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = context.DeadlineExceeded
	}
	return p.engine.callError(ctx, err)
}

// errConnClosed is returned when a connection ends before the first byte of a response.
var errConnClosed = errors.New("the engine closed the connection")

func (p *pinger) exchange(ctx context.Context, deadline time.Time) error {
	if p.conn == nil {
		if err := p.open(ctx, deadline); err != nil {
			return err
		}
	}
	_ = p.conn.SetDeadline(deadline)
	if err := ctx.Err(); err != nil { // canceling ctx may have set a deadline just before SetDeadline
		return err
	}
	reuse, err := p.roundTrip()
	if !reuse {
		p.close()
		return err
	}
	// Clear the deadline, so that its timer does not wake an idle process.
	_ = p.conn.SetDeadline(time.Time{})
	return err
}

func (p *pinger) open(ctx context.Context, deadline time.Time) error {
	dialing, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	conn, err := p.engine.dial(dialing)
	if err != nil {
		return err
	}
	p.conn = conn
	p.forget = context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	return nil
}

func (p *pinger) roundTrip() (reuse bool, err error) {
	if _, err := io.WriteString(p.conn, pingRequest); err != nil {
		return false, cutOff(err)
	}
	r := bufio.NewReaderSize(p.conn, readBuffer)
	if _, err := r.Peek(1); err != nil {
		return false, cutOff(err)
	}
	resp, err := http.ReadResponse(r, nil)
	if err != nil {
		return false, fmt.Errorf("read answer to GET /_ping: %w", err)
	}
	resp.Body = &limitedBody{io.LimitReader(resp.Body, maxPing), resp.Body}
	if resp.StatusCode >= 400 {
		return false, ReadError(resp)
	}
	n, err := io.Copy(io.Discard, resp.Body)
	if err != nil {
		return false, fmt.Errorf("read answer to GET /_ping: %w", err)
	}
	return n < maxPing && !resp.Close && r.Buffered() == 0, nil
}

type limitedBody struct {
	io.Reader
	io.Closer
}

func cutOff(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return fmt.Errorf("%w: %w", errConnClosed, err)
}

// close closes the connection; the next ping opens a new one.
func (p *pinger) close() {
	if p.conn != nil {
		p.forget()
		p.conn.Close()
		p.conn, p.forget = nil, nil
	}
}
