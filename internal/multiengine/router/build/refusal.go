package build

import (
	"bufio"
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// rejectTimeout limits how long the connection of a rejected client stays open, so that
	// it cannot delay a shutdown.
	rejectTimeout = 5 * time.Second
	// firstByteTimeout is how long endSession waits for the client's first byte.
	firstByteTimeout = time.Second
	// failedPrecondition is the gRPC status code 9. Clients retry on UNAVAILABLE (14),
	// but show this one to the user at once.
	failedPrecondition = 9
)

// rejectCalls tells a BuildKit client why it is rejected. Such clients do not show the
// body of a failed upgrade, but do show the error of a gRPC call. So the connection is
// upgraded, and every call on it fails with the reason.
func rejectCalls(w http.ResponseWriter, why error) error {
	return acceptUpgrade(w, func(t *bufferedConn) {
		ctx, cancel := context.WithTimeout(context.Background(), rejectTimeout)
		defer cancel()
		serveConn(ctx, t, failEveryCall(why.Error()))
	})
}

// endSession accepts a session whose build has already been rejected, and closes it. The
// client shows why the build was rejected only when its session has ended. If the session
// were rejected too, the client would show that error instead. A client whose build was
// rejected before its session started never closes the session itself. So endSession
// waits for the client's first byte, which shows that the session has started, and closes
// the connection.
func endSession(w http.ResponseWriter) error {
	return acceptUpgrade(w, func(t *bufferedConn) {
		_ = t.SetReadDeadline(time.Now().Add(firstByteTimeout))
		_, _ = t.in.ReadByte()
	})
}

// acceptUpgrade hijacks the connection, accepts the upgrade to HTTP/2, and calls do with it.
func acceptUpgrade(w http.ResponseWriter, do func(*bufferedConn)) error {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Time{}) // the HTTP server's deadlines
	const head = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n"
	if _, err := io.WriteString(conn, head); err != nil {
		return nil // the client has disconnected
	}
	do(&bufferedConn{Conn: conn, in: buffered.Reader})
	return nil
}

// failEveryCall returns a handler that fails every gRPC call with message.
func failEveryCall(message string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", strconv.Itoa(failedPrecondition))
		w.Header().Set("Grpc-Message", grpcText(message))
	}
}

// grpcText encodes a message for the Grpc-Message header: bytes that are not printable
// ASCII, and percent signs, are percent-encoded.
func grpcText(message string) string {
	const digits = "0123456789ABCDEF"
	var out strings.Builder
	for _, b := range []byte(message) {
		if b >= ' ' && b <= '~' && b != '%' {
			out.WriteByte(b)
		} else {
			out.Write([]byte{'%', digits[b>>4], digits[b&15]})
		}
	}
	return out.String()
}

// serveConn serves HTTP/2 on one connection until the client closes it or ctx is done.
func serveConn(ctx context.Context, t *bufferedConn, h http.Handler) {
	ctx, t.closed = context.WithCancel(ctx)
	defer t.closed()
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	server := &http.Server{
		Handler: h, Protocols: &protocols, ReadHeaderTimeout: rejectTimeout, MaxHeaderBytes: 64 << 10,
		HTTP2:    &http.HTTP2Config{MaxConcurrentStreams: 1 << 16}, // each build has several calls that wait for each other
		ErrorLog: log.New(io.Discard, "", 0),                       // ignore protocol errors of the client
	}
	only := &singleConnListener{conn: t, ctx: ctx}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(only) })
	<-ctx.Done()
	server.Close()
	serving.Wait()
}

// bufferedConn is a hijacked connection, of which the server may have buffered some bytes.
type bufferedConn struct {
	net.Conn
	in     *bufio.Reader
	closed context.CancelFunc // called when the connection is closed
}

func (t *bufferedConn) Read(p []byte) (int, error) { return t.in.Read(p) }

func (t *bufferedConn) Close() error {
	defer t.closed()
	return t.Conn.Close()
}

// singleConnListener is a listener that accepts a single connection.
type singleConnListener struct {
	conn *bufferedConn
	ctx  context.Context
	came bool // used only by Accept
}

func (l *singleConnListener) Accept() (net.Conn, error) {
	if !l.came {
		l.came = true
		return l.conn, nil
	}
	<-l.ctx.Done()
	return nil, net.ErrClosed
}

func (l *singleConnListener) Close() error   { return nil }
func (l *singleConnListener) Addr() net.Addr { return l.conn.LocalAddr() }
