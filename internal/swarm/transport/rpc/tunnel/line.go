package tunnel

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/skep/skep/internal/lib/wake"
)

// controlConn exchanges messages as long as both sides send heartbeats.
type controlConn struct {
	conn net.Conn
	read *bufio.Reader

	writing sync.Mutex
}

func newControlConn(conn net.Conn, read *bufio.Reader) *controlConn {
	return &controlConn{conn: conn, read: read}
}

// send writes a message. If the peer does not read, the connection is closed.
func (l *controlConn) send(message string) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	late := time.AfterFunc(heartbeatTimeout, func() { l.conn.Close() })
	defer late.Stop()
	_, err := io.WriteString(l.conn, message+"\n")
	return err
}

// run passes each message to handle until the connection breaks, alive returns false, or ctx is
// done. It closes the connection.
func (l *controlConn) run(ctx context.Context, alive func() bool, handle func(message string)) error {
	defer l.conn.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer context.AfterFunc(ctx, func() { l.conn.Close() })()
	var heartbeat wake.Job
	stopHeartbeats := heartbeat.Start(func() {
		heartbeat.NotifyIn(heartbeatInterval)
		if !alive() || l.send("") != nil {
			cancel()
		}
	})
	defer stopHeartbeats()
	defer cancel() // which closes the connection, and so ends a heartbeat that blocks
	heartbeat.NotifyIn(heartbeatInterval)
	// A timer instead of a read deadline: on connections accepted through gRPC, gRPC may still reset
	// deadlines for a moment.
	timeout := time.AfterFunc(heartbeatTimeout, cancel)
	defer timeout.Stop()
	for {
		message, err := readMessage(l.read)
		if err != nil {
			return err
		}
		timeout.Reset(heartbeatTimeout)
		if message != "" {
			handle(message)
		}
	}
}

var errTooLong = errors.New("a message on a control connection is too long")

// readMessage reads a line of at most maxMessage bytes.
func readMessage(r *bufio.Reader) (string, error) {
	text := make([]byte, 0, maxMessage)
	for {
		b, err := r.ReadByte()
		switch {
		case err != nil:
			return "", err
		case b == '\n':
			return string(text), nil
		case len(text) == maxMessage:
			return "", errTooLong
		}
		text = append(text, b)
	}
}
