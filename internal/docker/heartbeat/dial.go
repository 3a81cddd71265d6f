package heartbeat

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"time"
)

const (
	// Protocol is the value of the header Upgrade with which a client asks for heartbeats.
	Protocol = "skep-heartbeat"
	// Accepted is the server's response to that request. Frames follow it.
	Accepted = "HTTP/1.1 101 Switching Protocols\r\n" + upgrade

	upgrade = "Connection: Upgrade\r\nUpgrade: " + Protocol + "\r\n\r\n"
)

// Dial opens a connection with dial, and asks for heartbeats in a ping. Docker just answers
// the ping; Dial then returns a plain connection. ctx applies only until Dial returns.
func Dial(ctx context.Context, dial func(context.Context) (net.Conn, error)) (net.Conn, error) {
	wire, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute) // ssh may be asking for a password
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = wire.Close() })()
	_, _ = io.WriteString(wire, "HEAD /_ping HTTP/1.1\r\nHost: skep\r\n"+upgrade) // reading has the better error
	frames := bufio.NewReader(wire)
	resp, err := http.ReadResponse(frames, &http.Request{Method: http.MethodHead}) //nolint:bodyclose // HEAD has no body
	switch {
	case err != nil:
		_ = wire.Close()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, err
	case resp.StatusCode == http.StatusSwitchingProtocols:
		c := New(wire)
		go c.Run(frames) // ends after c.Close
		return c, nil
	case resp.Close:
		_ = wire.Close()
		return dial(ctx)
	}
	return wire, nil
}
