package leaderproxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"time"

	"github.com/skep/skep/internal/docker/rawstream"
)

const (
	// upgradeTimeout bounds the start of a stream, in addition to the wait for a primary.
	upgradeTimeout = time.Minute
)

// forwardStream forwards a request whose connection becomes a raw stream, over a dedicated
// connection. The client's connection is hijacked only after the primary has accepted the upgrade.
// It returns an error only if nothing was written to w.
func (h *Handler) forwardStream(w http.ResponseWriter, j *request, p *peer) error {
	ctx, end := context.WithCancelCause(p.ctx)
	defer end(nil)
	defer context.AfterFunc(rawstream.StopOf(j.r), func() { end(errStopping) })()
	wait, cancel := context.WithTimeout(ctx, h.cfg.Wait+upgradeTimeout)
	defer cancel()
	conn, err := h.dial(wait, p.address)
	if err != nil {
		return err
	}
	defer conn.Close()
	// Closing the connection interrupts a blocked read or write.
	guard := context.AfterFunc(wait, func() { conn.Close() })
	reader, resp, err := h.sendRequest(wait, conn, j, p)
	if !guard() && err == nil {
		err = context.Cause(wait)
	}
	if err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	if !rawstream.Begins(resp) {
		defer resp.Body.Close()
		if err := responseError(resp); err != nil {
			return err
		}
		rawstream.Relay(w, resp)
		return nil
	}
	return rawstream.Serve(ctx, w, resp, conn, reader)
}

// sendRequest sends the request and reads the response header.
func (h *Handler) sendRequest(ctx context.Context, conn net.Conn, j *request, p *peer) (*bufio.Reader, *http.Response, error) {
	out := h.outgoing(ctx, j, p)
	defer out.Body.Close()
	for _, name := range []string{"Connection", "Upgrade"} {
		if values := j.r.Header[name]; values != nil {
			out.Header[name] = values
		}
	}
	if err := out.Write(conn); err != nil {
		return nil, nil, fmt.Errorf("send the request: %w", err)
	}
	head := &io.LimitedReader{R: conn, N: maxHead}
	reader := bufio.NewReader(head)
	resp, err := http.ReadResponse(reader, out)
	if err != nil {
		return nil, nil, fmt.Errorf("read the response: %w", err)
	}
	head.N = math.MaxInt64
	return reader, resp, nil
}
